# shellcheck shell=bash
# Functions that read a server of k3s or RKE2. They change nothing, and print no token.

# Send a request to etcd's JSON gateway. $1 is the server directory, $2 the URL, $3 the body, and $4 the time limit.
ask() {
    local tls=$1/tls/etcd
    curl -sS --noproxy '*' --max-time "${4:-5}" --cacert "$tls/server-ca.crt" --cert "$tls/client.crt" --key "$tls/client.key" \
        -d "$3" "$2"
}

# $1 is the server directory, $2 the unit, $3 the program, and $4 what a successful reset logs.
# $5 begins the names of old data and of the logs of restores.
describe_server() {
    local dir=$1 unit=$2 program=$3 prefix=$5 path main number=1
    main=$(systemctl show "$unit" -p ActiveState -p SubState -p MainPID)
    echo "$main"
    echo "clock=$(date +%s)"
    main=$(sed -n 's/^MainPID=//p' <<< "$main")
    echo "age=$(ps -o etimes= -p "$main" 2>/dev/null)"
    echo "version=$("$program" --version 2>/dev/null | awk 'NR == 1 {print $3}')"
    ip -o addr 2>/dev/null | awk '{sub("/.*", "", $4); print "address=" $4}'
    for path in db/etcd db/etcd/tombstone db/snapshots db/state.db{,-wal,-shm} tls cred token; do
        [ ! -e "$dir/$path" ] || echo "entry=$path"
    done
    if compgen -G "$dir/db/etcd/member/wal/*.wal" > /dev/null || [ -s "$dir/db/etcd/member/snap/db" ]; then
        echo "entry=db/etcd/member"
    fi
    for path in "$dir" "$dir/db" "$dir/db/etcd"; do
        [ ! -L "$path" ] || [ -e "$path" ] || echo "unmounted=$(readlink -m "$path")//"
    done
    while [ -e "$dir/db/$prefix$number" ]; do number=$((number + 1)); done
    echo "aside=$number"
    grep -lsF -- "$4" "$dir/db/$prefix"*.log | sed 's/^/reset=/'
    echo "unmounted=$(unmounted "$dir/db/etcd")"
    echo "free=$(df -P -B1 "$dir/db" 2>/dev/null | awk 'NR == 2 {print $4}')"
    grep -sE '^(listen-peer-urls|listen-client(-http)?-urls|quota-backend-bytes):' "$dir/db/etcd/config" |
        tr -d "\"'" | sed 's/: */=/'
    find /proc/[0-9]*/fd -lname "$(readlink -m "$dir/db/etcd")/member/*" -printf 'open=%p %l\n' 2>/dev/null
    # At its start, k3s makes a temporary copy of the data under one of these two names.
    timeout 10 find -H "$dir" "$dir/db" -maxdepth 6 \( -name etcd-tmp -o -name tmp-etcd \) -prune -o -type f -size +0 \
        \( -path '*/snap/db' -o -path '*/wal/*.wal' \) -printf '%h\n' 2>/dev/null |
        sed 's,/[^/]*$,,' | sort -u | grep -Fxv "$dir/db/etcd/member" | sed 's/^/nearby=/'
    find -H "$dir/db/snapshots" -maxdepth 1 -type f -size +0 ! -name '*.part' -printf '%T@ snapshot=%p\n' 2>/dev/null |
        sort -n | tail -n 1 | cut -d ' ' -f 2-
}

# Print each answer after curl's exit code. $1 is the server directory, and $2 is the gateway.
ask_status() {
    local answer
    answer=$(ask "$1" "$2/v3/maintenance/status" '{}' 2>&1)
    echo "status=$? ${answer//$'\n'/ }"
    [[ $answer == *'"leader":'* ]] || return 0
    # Only a quorum can answer this linearizable read. It asks for the names of the keys below /bootstrap/.
    answer=$(ask "$1" "$2/v3/kv/range" '{"key":"L2Jvb3RzdHJhcC8=","range_end":"L2Jvb3RzdHJhcDA=","keys_only":true}' 2>&1)
    echo "read=$? ${answer//$'\n'/ }"
    answer=$(ask "$1" "$2/v3/cluster/member/list" '{}' 2>&1)
    echo "list=$? ${answer//$'\n'/ }"
}

# Print a checksum of the keys and their revisions, at revision $3.
sum_keys() {
    set -o pipefail
    ask "$1" "$2/v3/kv/range" '{"key":"AA==","range_end":"AA==","keys_only":true,"revision":"'"$3"'"}' 60 |
        grep -oE '"(key|mod_revision)": *"[^"]*"|"header"|future revision' | tr -d ' ' | cksum
}

# Print a consistent copy of a serving member's database.
send_snapshot() {
    set -o pipefail
    ask "$1" "$2/v3/maintenance/snapshot" '{}' 3600 | grep -oE '"blob": *"[^"]*"' | cut -d '"' -f 4 | base64 -d
}

# Print an archive of the member directory $1. Further arguments go to tar. The database comes before the WAL, so that it
# is never the newer of the two.
send_member() {
    local dir=$1 part parts=()
    shift
    for part in snap wal; do
        [ ! -e "$dir/$part" ] || parts+=("$part")
    done
    set -o pipefail
    # tar exits with 1 if a running etcd has changed a file.
    { tar -chf - --exclude='*.tmp' "$@" -C "$dir" "${parts[@]}" || [ $? = 1 ]; } | gzip -1
}

# Print the unit's last fatal error for `parse_crash`. $1 is the server directory, and $3 matches the lines of interest.
find_crash() {
    stat -Lc %Z "$1/db/etcd/member" 2>/dev/null || echo 0
    journalctl -u "$2" -n 3000 --no-pager --all -o short-iso 2>/dev/null | grep -aE -A 16 "$3" | tail -n 60 | cut -c 1-800
}
