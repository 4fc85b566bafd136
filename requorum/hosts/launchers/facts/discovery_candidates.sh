# shellcheck shell=bash
# Add the units that may run etcd to the array `candidate_units` of discovery.sh.

# This comes from discovery.py.
: "${unit_folders=}"

# Succeed if a unit file starts a script that mentions etcd.
starts_script_with_etcd() {
    local file=$1 unit_text='' script script_text='' magic
    [[ -f $file && ! -L $file ]] || return 1
    IFS= read -rd '' unit_text < "$file"
    [[ $unit_text =~ $'\nExecStart='-?(/bin/(ba)?sh\ )?(/[^[:space:]]+) ]] || return 1
    script=${BASH_REMATCH[3]}
    { read -rn 2 magic < "$script"; } 2> /dev/null || return 1
    [ "$magic" = '#!' ] || return 1
    { IFS= read -rd '' script_text < "$script"; } 2> /dev/null
    [[ $script_text == *etcd* ]]
}

# Add the instances of a template, such as `etcd@`, that are enabled, have drop-ins or are loaded.
add_template_instances() {
    local template=$1 folder file instance
    for folder in $unit_folders; do
        for file in "$folder"/*.wants/"$template"?*.service "$folder/$template"?*.service.d; do
            file=${file%.d}
            candidate_units+=("${file##*/}")
        done
    done
    while read -r instance _; do
        candidate_units+=("$instance")
    done < <(systemctl list-units --all --plain --no-legend "$template*.service")
}

add_candidate_units() {
    local folder file name unit_files=() matches=()
    local mention='^[[:space:]]*(ExecStart|EnvironmentFile)[[:space:]]*=.*etcd|/etcd([[:space:]]|$)'
    for folder in $unit_folders; do
        # Where /lib is a link to /usr/lib, its files would be read twice.
        [[ $folder == /lib/* && $folder -ef /usr$folder ]] && continue
        unit_files+=("$folder"/*.service "$folder"/*.service.d/*.conf)
    done
    mapfile -t matches < <(grep -lsiE "$mention" "${unit_files[@]}" < /dev/null)
    # An operator's unit may name only the script that starts etcd.
    for file in /etc/systemd/system/*.service; do
        if starts_script_with_etcd "$file"; then
            matches+=("$file")
        fi
    done
    # Its name or a recovery's fence identifies a unit, whatever it runs.
    for file in "${unit_files[@]}"; do
        if [[ ${file##*/} == *etcd*.service || $file == */requorum-fence.conf ]]; then
            matches+=("$file")
        fi
    done
    for file in "${matches[@]}"; do
        name=${file%.service*}
        name=${name##*/}
        if [[ $name == *@ ]]; then
            add_template_instances "$name"
        else
            candidate_units+=("$name.service")
        fi
    done
}
