# shellcheck shell=bash
# Print units together with every file that they may load, which saves a round trip for each file.
#
# This needs discovery_podman.sh, `print_file` and `must`.

# discovery.py sets the first, and `discover_deployment` sets the others.
: "${unit_folders=}" "${host_name=}" "${machine_id=}"

declare -A fetched_files=() described_units=() listed_drop_ins=() unit_users=()

# Print a file once, and add it to `files_to_follow`.
# With a second argument, do so only if its text looks like etcd's settings.
fetch_file() {
    local path=$1 only_if_etcds=$2 text
    [[ -f $path && -z ${fetched_files[$path]} ]] || return 0
    # The files of a forced start are not the member's own settings.
    [[ $path == /run/requorum* ]] && return 0
    # An unreadable file is passed on, so that `print_file` reports it.
    if [ -r "$path" ]; then
        # `read` succeeds only if the file has a NUL byte or is too large.
        IFS= read -rd '' -n 262144 text < "$path" && return 0
        # Certificates and keys never leave the host.
        [[ $text == *'-----BEGIN '* ]] && return 0
        if [ -n "$only_if_etcds" ]; then
            [[ $text =~ etcd|ETCD|data-dir|initial-cluster|-urls ]] || return 0
        fi
    fi
    if [[ $text =~ $'\n'[[:blank:]]*User\ *=\ *([[:alnum:]_][[:alnum:]_.-]*) ]]; then
        unit_users[${BASH_REMATCH[1]}]=yes
    fi
    fetched_files[$path]=yes
    files_to_follow+=("$path")
    print_file "$path"
}

# Print the paths that these files mention outside comments. If a path follows a word that loads it,
# such as `EnvironmentFile=` or `source`, then its line begins with that word.
list_mentioned_paths() {
    local loads="^EnvironmentFile *= *-?|(env|config)-file[= ]+[\"']?"
    loads+="|(^|[[:space:]])(\\.|source) +[\"']?"
    grep -ahsvE '^[[:space:]]*[#;]' "$@" |
        grep -aoE "($loads)?/[[:alnum:]_.%@+/-][[:alnum:]_.%@+*/-]*"
}

# Fetch the files that one line of `list_mentioned_paths` stands for in a unit.
fetch_mentioned() {
    local id=$1 mention=$2
    local name=${id%.service} path=/${mention#*/} instance='' file
    if [[ $name == *@* ]]; then
        instance=${name#*@}
    fi
    # These are the specifiers of systemd.unit(5).
    path=${path//%p/${name%@*}}
    path=${path//%[iI]/$instance}
    path=${path//%N/$name}
    path=${path//%n/$id}
    path=${path//%H/$host_name}
    path=${path//%l/${host_name%%.*}}
    path=${path//%m/$machine_id}
    case $mention in
        # These have no settings. The first is the rest of a URL.
        //* | /proc/* | /sys/* | /dev/* | /var/log/* | *.log | *.key | *.pem | *.crt) ;;
        # A path that is merely mentioned may be anything, such as a directory with etcd's YAML.
        /*)
            for file in "$path" "$path"/*.y{,a}ml; do
                fetch_file "$file" only-if-etcds
            done
            ;;
        # A path that is loaded may be a glob.
        *)
            for file in $path; do
                fetch_file "$file"
            done
            ;;
    esac
}

# Fetch what the `files_to_follow` of a unit refer to, and so on, four levels deep.
follow_unit_files() {
    local id=$1 files mention
    for _ in 1 2 3 4; do
        files=("${files_to_follow[@]}")
        files_to_follow=()
        [ "${#files[@]}" -gt 0 ] || return 0
        while IFS= read -r mention; do
            fetch_mentioned "$id" "$mention"
        done < <(list_mentioned_paths "${files[@]}")
    done
}

fetch_drop_in() {
    local id=$1 path=$2
    [[ -e $path && -z ${listed_drop_ins[$id $path]} ]] || return 0
    listed_drop_ins[$id $path]=yes
    echo "drop_in=$path"
    fetch_file "$path"
}

# Set `unit_file`, which stays empty if the unit has none. The disk counts for more than the
# fragment that systemd has loaded, because the unit may be masked, or not yet reloaded.
find_unit_file() {
    local id=$1 template=$2 fragment=$3 name folder
    unit_file=''
    for name in "$id" "$template"; do
        for folder in $unit_folders; do
            # A mask is an empty file or a link to /dev/null.
            if [[ -f $folder/$name && -s $folder/$name ]]; then
                unit_file=$folder/$name
                break 2
            fi
        done
    done
    [[ -f $fragment && -s $fragment ]] || return 0
    # A transient unit cannot be restarted.
    [[ $fragment == /run/systemd/transient/* ]] && return 0
    # If both are the same file, use the path by which systemd knows it.
    if [[ -z $unit_file || $unit_file -ef $fragment ]]; then
        unit_file=$fragment
    fi
}

# Print a unit and its files. The arguments after the third are its other properties.
describe_unit() {
    local id=$1 fragment=$2 loaded_drop_ins=$3
    local template=${id/@*./@.} unit_file folder file files_to_follow=()
    [[ -n $id && -z ${described_units[$id]} ]] || return 0
    described_units[$id]=yes
    find_unit_file "$id" "$template" "$fragment"
    [ -n "$unit_file" ] || return 0
    printf '%s\n' "unit=$id" "${@:4}" "fragment=$unit_file"
    fetch_file "$unit_file"
    print_storage_conf_once
    fetch_quadlet_files "$unit_file"
    for folder in $unit_folders; do
        for file in "$folder"/{"$id","$template",service}.d/*.conf; do
            fetch_drop_in "$id" "$file"
        done
    done
    for file in $loaded_drop_ins; do
        fetch_drop_in "$id" "$file"
    done
    follow_unit_files "$id"
}

# Print the given units. The script ends if systemd cannot be asked.
describe_units() {
    local shown line id='' fragment='' drop_ins='' properties=()
    shown=$(must systemctl show --no-pager \
        -p Id,Names,LoadState,ActiveState,UnitFileState,Type,MainPID,FragmentPath,DropInPaths \
        -- "$@") || exit
    while IFS= read -r line; do
        case $line in
            Id=*) id=${line#*=} ;;
            FragmentPath=*) fragment=${line#*=} ;;
            DropInPaths=*) drop_ins=${line#*=} ;;
            # An empty line ends a unit.
            '')
                describe_unit "$id" "$fragment" "$drop_ins" "${properties[@]}"
                id=''
                fragment=''
                drop_ins=''
                properties=()
                ;;
            *) properties+=("$line") ;;
        esac
    done <<< "$shown"$'\n'
}

# Print the accounts that the fetched files name with `User=`.
describe_unit_users() {
    local name uid home
    # Without a name, getent would list every user.
    [ "${#unit_users[@]}" -gt 0 ] || return 0
    timeout 5 getent passwd "${!unit_users[@]}" 2> /dev/null |
        while IFS=: read -r name _ uid _ _ home _; do
            echo "account=$name:$uid:$home"
        done
}
