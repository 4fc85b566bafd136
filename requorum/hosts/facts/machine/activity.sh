# shellcheck shell=bash
# Observe whether the etcd process `pid` makes progress. activity.py judges the KEY=VALUE lines.
#
# It needs `ctl`, `own_access`, `etcd_lives` and `ask`.

: "${pid=}" "${has_status=}" "${is_thorough=}" "${sample_count=}" "${start_seconds=}"
: "${etcd_data_dir=}" "${etcd_wal_dir=}" "${etcd_inner_data_dir=}" "${etcd_login=}"

# The argument is the outcome of a request to the member's own peer URL.
observe_activity() {
    local answer=$1 waiting_threads taken
    # A process that rejects a request is not hung either.
    if [[ $answer == ANSWERED || $answer == REJECTED* ]]; then
        [ -n "$is_thorough" ] || return 0
        answer=ANSWERED
        if [ -z "$has_status" ] && is_deadlocked; then
            answer=SILENT
        fi
    fi
    echo "answer=$answer"
    etcd_lives "$start_seconds" || echo young=yes
    # A firewall can refuse a connection too.
    if [[ $answer == REFUSED* ]] && ! has_listening_socket; then
        echo listens=no
    fi

    print_activity_sample
    for ((taken = 1; taken < sample_count; taken++)); do
        sleep 0.5
        print_activity_sample
        # If it answers and does not wait for its disk, further samples would only cost time.
        if [[ $answer == ANSWERED && -z $waiting_threads ]]; then
            return 0
        fi
    done
    print_device_of "$etcd_data_dir"
    print_device_of "$etcd_wal_dir"
    [ -n "$waiting_threads" ] || print_foreign_lock
}

# Succeed if etcd listens on any TCP port. The kernel lists such a socket with the state 0A.
has_listening_socket() {
    local inodes
    inodes=$(find "/proc/$pid/fd" -lname 'socket:*' -printf '%l\n' | tr -cd '0-9\n')
    grep -qxF "$inodes" <(awk '$4 == "0A" {print $10}' "/proc/$pid/net/tcp" "/proc/$pid/net/tcp6")
} 2> /dev/null

# Print whether etcd has opened its database, but something else has the lock on it, and what.
# etcd's log cannot show that, because it has the same line for a database that is slow to open.
print_foreign_lock() {
    local descriptor status=0 holder
    descriptor=$(find "/proc/$pid/fd" -lname '*/member/snap/db' -print -quit)
    [[ -n $descriptor && -r /proc/locks ]] || return 0
    # If this gets the lock, it releases it at once. etcd keeps trying, so it is not disturbed.
    timeout -k 1 2 flock --shared --nonblock --conflict-exit-code 99 0 < "$descriptor" || status=$?
    ((status == 99)) || return 0
    # The lock may be etcd's own. Old kernels show that only in the list of all locks.
    grep -q '^lock:' "${descriptor/fd/fdinfo}" && return 0
    for holder in $(list_lock_holders "$descriptor"); do
        [ "$holder" != "$pid" ] || return 0
        # A file on another disk can have the same inode number.
        if timeout 2 find -L "/proc/$holder/fd" -maxdepth 1 -samefile "$descriptor" | grep -q .; then
            echo "lock_holder=$holder ($(< "/proc/$holder/comm"))"
        fi
    done
    echo locked=yes
} 2> /dev/null

list_lock_holders() {
    local path=$1
    awk -v inode="$(stat -Lc %i "$path")" '$2 == "FLOCK" && $6 ~ ":" inode "$" {print $5}' /proc/locks
}

# Succeed if etcd serves HTTP to this client, but lets a request time out that needs no quorum.
is_deadlocked() {
    local url='' ca='' cert='' key='' error
    # shellcheck disable=SC2034  # This makes `ask` connect from the host's network, as `ctl` does.
    [ -n "$etcd_inner_data_dir" ] || local inside=()
    own_access
    # A login needs quorum, so its timeout would show nothing.
    [ -z "$etcd_login" ] || return 1
    # A firewall or a wrong certificate also makes etcdctl time out.
    [[ $(limit=0.3 ask "$url" "$ca" "$cert" "$key") == ANSWERED ]] || return 1
    if error=$(ctl endpoint status 2>&1); then
        return 1
    fi
    # An error about the connection does not show that etcd has received the request.
    [[ $error == *DeadlineExceeded* && $error != *connection* ]]
}

# Print the fields of a `_Sample`, and then the waiting threads. End the script if etcd has exited.
print_activity_sample() {
    local stat fields ticks major_faults io_bytes switches snap_bytes
    if ! read -r stat < "/proc/$pid/stat"; then
        echo exited=yes
        exit 0
    fi
    read -ra fields <<< "${stat##*) }"
    find_waiting_threads
    ticks=$((fields[11] + fields[12]))
    major_faults=${fields[9]}
    io_bytes=$(grep -E '^(.char|read_bytes)' "/proc/$pid/io" | sum_last_column)
    switches=$(grep -h ctxt_switches "/proc/$pid"/task/*/status | sum_last_column)
    snap_bytes=$(timeout 1 stat -c %s "$etcd_data_dir"/member/snap/* | sum_last_column)
    echo "sample=$ticks $major_faults $io_bytes $switches $snap_bytes$waiting_threads"
} 2> /dev/null

# Set `waiting_threads` to the threads that are in uninterruptible sleep, each after a space.
find_waiting_threads() {
    local status_file task
    waiting_threads=
    # shellcheck disable=SC2013  # These paths have no spaces.
    for status_file in $(grep -l '^State:.D' "/proc/$pid"/task/*/status); do
        task=${status_file%/status}
        # A thread that the freezer of cgroup v1 has stopped has that state too.
        if ! grep -q refrigerator "$task/wchan"; then
            waiting_threads+=" ${task##*/}"
        fi
    done
}

sum_last_column() {
    awk '{sum += $NF} END {printf "%.0f", sum}'
}

print_device_of() {
    local path=$1
    timeout 1 findmnt -nro SOURCE,TARGET -T "$path" | tail -n 1 | sed 's/ / on /; s/^/disk=/'
}
