# shellcheck shell=bash
# Functions that read a server of k3s or RKE2. They change nothing, and print no token.
# They need curl, and `unmounted` from remote/probes/unmounted.sh.
# `server_dir` is a directory such as /var/lib/rancher/k3s/server, and `gateway` is the URL of
# etcd's JSON gateway, which takes the place of etcdctl.

# Send a request to the gateway, and print its answer.
ask_gateway() {
    local server_dir=$1 url=$2 body=$3 seconds=${4:-5}
    local tls=$server_dir/tls/etcd
    curl -sS --noproxy '*' --max-time "$seconds" \
        --cacert "$tls/server-ca.crt" --cert "$tls/client.crt" --key "$tls/client.key" \
        -d "$body" "$url"
}

# Print the lines of the form KEY=VALUE that `_parse_server` in facts.py reads.
# `reset_done` is what a successful reset logs. `aside_prefix` begins the names of old data and of
# the logs of restores.
describe_server() {
    local server_dir=$1 unit=$2 program=$3 reset_done=$4 aside_prefix=$5
    local snapshot_dir=$6 node_name=${7:-${HOSTNAME,,}}
    print_server_process "$unit" "$program"
    ip -o addr 2>/dev/null | awk '{sub("/.*", "", $4); print "address=" $4}'
    print_server_entries "$server_dir"
    print_server_leftovers "$server_dir/db/$aside_prefix" "$reset_done"
    print_server_disk "$server_dir"
    print_server_etcd "$server_dir/db/etcd"
    print_server_nearby_data "$server_dir"
    print_server_newest_snapshot "$server_dir" "$snapshot_dir" "$node_name"
    print_server_certificates "$server_dir/tls/etcd"
    echo end=yes
}

print_server_process() {
    local unit=$1 program=$2
    local properties main_pid
    properties=$(systemctl show "$unit" -p ActiveState -p SubState -p MainPID)
    echo "$properties"
    echo "clock=$(date +%s)"
    main_pid=$(sed -n 's/^MainPID=//p' <<< "$properties")
    echo "age=$(ps -o etimes= -p "$main_pid" 2>/dev/null)"
    echo "version=$("$program" --version 2>/dev/null | awk 'NR == 1 {print $3}')"
}

# Print which paths exist, of those that the rules ask about or that the printed commands copy.
print_server_entries() {
    local server_dir=$1
    local member_dir=$server_dir/db/etcd/member path
    for path in db/etcd db/etcd/tombstone db/snapshots db/state.db{,-wal,-shm} tls cred token; do
        if [ -e "$server_dir/$path" ]; then
            echo "entry=$path"
        fi
    done
    # An empty directory is no data. Either a WAL or a database alone can still be salvaged.
    if compgen -G "$member_dir/wal/*.wal" > /dev/null || [ -s "$member_dir/snap/db" ]; then
        echo "entry=db/etcd/member"
    fi
}

# Print the first unused number for old data, and the logs of the resets that have succeeded.
print_server_leftovers() {
    local path_prefix=$1 reset_done=$2
    local number=1
    while [ -e "$path_prefix$number" ]; do
        number=$((number + 1))
    done
    echo "aside=$number"
    grep -lsF -- "$reset_done" "$path_prefix"*.log | sed 's/^/reset=/'
}

# Print the disks that are not mounted, each followed by `//`, and the free space.
print_server_disk() {
    local server_dir=$1
    local path
    for path in "$server_dir" "$server_dir/db" "$server_dir/db/etcd"; do
        # A dangling link may lead to a missing disk, so the server must not count as emptied.
        if [ -L "$path" ] && [ ! -e "$path" ]; then
            echo "unmounted=$(readlink -m "$path")//"
        fi
    done
    echo "unmounted=$(unmounted "$server_dir/db/etcd")"
    print_mounts "$server_dir/db/etcd"
    echo "database=$(stat -Lc %s "$server_dir/db/etcd/member/snap/db" 2>/dev/null)"
    echo "free=$(df -P -B1 "$server_dir/db" 2>/dev/null | awk 'NR == 2 {print $4}')"
}

# Print the settings of etcd's last start, and those of its files that a process has open.
print_server_etcd() {
    local etcd_dir=$1 open_files
    local settings='^(listen-(peer|client|client-http|metrics)-urls|quota-backend-bytes|election-timeout'
    settings+='|heartbeat-interval|max-request-bytes|max-txn-ops|auto-compaction-(mode|retention)):'
    grep -sE "$settings" "$etcd_dir/config" | tr -d "\"'" | sed 's/: */=/'
    # These show an etcd that has outlived its unit, and one that runs on deleted files.
    open_files=$(find /proc/[0-9]*/fd -lname "$(readlink -m "$etcd_dir")/member/*" \
        -printf 'open=%p %l\n' 2>/dev/null)
    if [[ $open_files =~ ^open=/proc/([0-9]+)/ ]]; then
        echo "$open_files"
        echo "etcd_age=$(ps -o etimes= -p "${BASH_REMATCH[1]}" 2>/dev/null)"
    fi
    print_wal_times "$etcd_dir/member/wal"
}

# Print every other directory that has a database or a WAL.
print_server_nearby_data() {
    local server_dir=$1 member
    # `db` is named too, because it may be a link, and -H follows only those that are named.
    # At its start, k3s makes a temporary copy of the data under one of the two pruned names.
    timeout 10 find -H "$server_dir" "$server_dir/db" -maxdepth 6 \
        \( -name etcd-tmp -o -name tmp-etcd \) -prune -o -type f -size +0 \
        \( -path '*/snap/db' -o -path '*/wal/*.wal' \) -printf '%h\n' 2>/dev/null |
        sed 's,/[^/]*$,,' |
        sort -u |
        grep -Fxv "$server_dir/db/etcd/member" |
        while IFS= read -r member; do
            # If the server has lost its own data, unwanted data may be all that is left.
            [[ -s $server_dir/db/etcd/member/snap/db && $member/requorum-unwanted -nt $member/snap/db ]] && continue
            echo "nearby=$member"
        done
}

print_server_newest_snapshot() {
    local server_dir=$1 snapshot_dir=$2 node_name=$3
    # A snapshot has the suffix .part until it is complete.
    local snapshots=(-maxdepth 1 -type f -size +0 ! -name '*.part')
    local print=(-printf '%T@ snapshot=%p\n')
    {
        find -H "$server_dir/db/snapshots" "${snapshots[@]}" "${print[@]}"
        # Other clusters may share a configured directory. A snapshot is named after its node.
        if [ -n "$snapshot_dir" ]; then
            timeout 10 find -H "$snapshot_dir" "${snapshots[@]}" -name "*-$node_name-*" "${print[@]}"
        fi
    } 2>/dev/null |
        sort -n |
        tail -n 1 |
        cut -d ' ' -f 2-
}

# Print the name of each of etcd's certificates, and its file in base64. There may be no openssl.
print_server_certificates() {
    local tls=$1
    local name
    for name in client server-client peer-server-client server-ca peer-ca; do
        if [ -s "$tls/$name.crt" ]; then
            echo "certificate=$name $(base64 -w 0 "$tls/$name.crt")"
        fi
    done
}

# Print each answer on one line, after its topic and curl's exit code.
ask_status() {
    local server_dir=$1 gateway=$2
    local answer
    # In base64, this is the range from /bootstrap/ to /bootstrap0. Its keys identify the tokens.
    local token_keys='{"key":"L2Jvb3RzdHJhcC8=","range_end":"L2Jvb3RzdHJhcDA=","keys_only":true}'
    answer=$(ask_gateway "$server_dir" "$gateway/v3/maintenance/status" '{}' 2>&1)
    echo "status=$? ${answer//$'\n'/ }"
    # Without a leader, the read would only wait for its time limit.
    [[ $answer == *'"leader":'* ]] || return 0
    # Only a quorum can answer this linearizable read.
    answer=$(ask_gateway "$server_dir" "$gateway/v3/kv/range" "$token_keys" 2>&1)
    echo "read=$? ${answer//$'\n'/ }"
    answer=$(ask_gateway "$server_dir" "$gateway/v3/cluster/member/list" '{}' 2>&1)
    echo "list=$? ${answer//$'\n'/ }"
}

# Print a checksum of the keys and their revisions, as they were at one revision.
sum_keys() {
    local server_dir=$1 gateway=$2 revision=$3
    # A range from a zero byte to a zero byte has every key.
    local all_keys='{"key":"AA==","range_end":"AA==","keys_only":true,"revision":"'"$revision"'"}'
    set -o pipefail
    # After an error, grep matches nothing and fails. "header" lets an empty store pass, and
    # "future revision" gives a checksum of its own to a member that lacks this revision.
    ask_gateway "$server_dir" "$gateway/v3/kv/range" "$all_keys" 60 |
        grep -oE '"(key|mod_revision)": *"[^"]*"|"header"|future revision' |
        tr -d ' ' |
        cksum
}

# Print a consistent copy of a serving member's database. The gateway sends it in pieces of base64.
send_snapshot() {
    local server_dir=$1 gateway=$2
    set -o pipefail
    ask_gateway "$server_dir" "$gateway/v3/maintenance/snapshot" '{}' 3600 |
        grep -oE '"blob": *"[^"]*"' |
        cut -d '"' -f 4 |
        base64 -d
}

# Print an archive of a member directory. Further arguments go to tar.
send_member() {
    local member_dir=$1
    local part parts=()
    shift
    # The database comes before the WAL, so that it is never the newer of the two.
    for part in snap wal; do
        if [ -e "$member_dir/$part" ]; then
            parts+=("$part")
        fi
    done
    set -o pipefail
    # tar exits with 1 if a running etcd has changed a file.
    { tar -chf - --exclude='*.tmp' "$@" -C "$member_dir" "${parts[@]}" || [ $? = 1 ]; } | gzip -1
}

# Print the last lines of the file that the setting `log` names, each after its time.
file_log() {
    local file=$1 count=$2
    # A line of a stack trace has no time, and gets that of the line before it.
    tail -n "$count" "$file" | awk '
        match($0, /^(time=|[{]"level":"[a-z]+","ts":)"[0-9][^"]+/) {
            time = substr($0, 1, RLENGTH)
            sub(/.*"/, "", time)
        }
        time { print time, $0 }'
}

# Print the last fatal error in a log, for `parse_crash`. `crash_lines` matches the lines of
# interest. The log is that of a `unit`, that in a `file`, or that of etcd's `pod`.
find_crash() {
    local server_dir=$1 crash_lines=$2 kind=$3 name=$4
    # A crash from before this time was about other data.
    stat -Lc %Z "$server_dir/db/etcd/member" 2>/dev/null || echo 0
    case $kind in
        unit) journalctl -u "$name" -n 3000 --no-pager --all -o short-iso ;;
        file) file_log "$name" 3000 ;;
        pod) pod_log 3000 ;;
    esac 2>/dev/null |
        grep -aE -A 16 "$crash_lines" |
        tail -n 60 |
        cut -c 1-800
}

# Print the lines about etcd's elections, connections and stops. The arguments are those of
# `select_newest`, and then the log as for `find_crash`.
find_contact() {
    local pattern=$1 frequent=$2 kind=$3 name=$4
    case $kind in
        unit) timeout 3 journalctl -u "$name" -r -n 50000 --no-pager --all -o short-iso ;;
        file) file_log "$name" 50000 | tac ;;
        pod) pod_log 50000 | tac ;;
    esac 2>/dev/null | select_newest "$pattern" "$frequent"
}
