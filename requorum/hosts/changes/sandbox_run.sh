# shellcheck shell=bash
# Run etcd on $scratch/data, in network and mount namespaces of its own.
#
# The output of the function `ask`, which connects to `endpoint`, goes to $scratch/answer.
# It needs sandbox_stop.sh, and a directory from sandbox_prepare.sh.

: "${scratch=}" "${etcd=}" "${uid=}" "${gid=}" "${endpoint=}" "${etcd_login=}"
# The seconds that etcd may run, its further flags, and whether it may skip its flushes.
: "${limit=}" "${flags=}" "${no_sync=}"
# If this is set, etcd is neither forced nor asked, and the result is its exit code.
: "${stops_itself=}"
# If this is set, etcd runs on a directory that outlasts the sandbox, with this name and these URLs.
: "${kept_data=}" "${kept_name=}" "${kept_urls=}"
# The name of etcd's process, and the first line of the error if it exits before it has answered.
: "${sandbox_process_name=}" "${sandbox_ended_line=}"

# Make etcd available under the sandbox's process name, and hand the directory to the data's owner.
#
# That user cannot enter another process's root, and perhaps not the directory of the extracted
# programs. An open file needs neither, so `sandbox_open_binary` is passed as descriptor 7.
install_sandbox_etcd() {
    local tools_dir=$1
    local program=$scratch/$sandbox_process_name
    sandbox_open_binary=/dev/null
    case $etcd in
        /proc/*)
            # An open file keeps a container's file system busy, so a copy is preferred if it can run.
            cp -L "$etcd" "$program" || return 1
            "$program" --version &> /dev/null || sandbox_open_binary=$etcd
            ;;
        "$tools_dir"/*) sandbox_open_binary=$etcd ;;
        *) ln -s "$etcd" "$program" || return 1 ;;
    esac
    if [ "$sandbox_open_binary" != /dev/null ]; then
        ln -sf /proc/self/fd/7 "$program" || return 1
    fi
    chown -R "$uid:$gid" "$scratch" && chmod -R u+rwX,go= "$scratch/data"
}

# Run `inside` in a new bash. That has only the exported variables, the functions that are listed
# here, and those that the arguments name.
enter_sandbox_namespaces() {
    local definitions
    definitions=$(declare -f inside isolate_sandbox exec_sandbox_etcd await_sandbox_answer "$@")
    export sandbox_process_name sandbox_ended_line
    etcd_login=$etcd_login unshare --net --mount -- \
        bash -c "$definitions; inside" 7< "$sandbox_open_binary" >&2
}

inside() {
    local sandbox_pid
    # No program may inherit the password.
    export -n etcd_login
    isolate_sandbox || return 1
    (exec_sandbox_etcd) > log 2>&1 &
    sandbox_pid=$!
    if [ -n "$stops_itself" ]; then
        wait "$sandbox_pid"
        return
    fi
    await_sandbox_answer "$sandbox_pid" || return 1
    # Data that is kept needs a clean stop, in which etcd commits its database.
    if [ -n "$kept_data" ]; then
        kill "$sandbox_pid"
        wait "$sandbox_pid"
    fi 2> /dev/null
    cd / && stop
}

# Set up the namespaces, and change into the sandbox directory.
isolate_sandbox() {
    if ! ip link set lo up; then
        echo "the sandbox's loopback interface did not come up" >&2
        return 1
    fi
    # util-linux 2.23 (RHEL 7) leaves mounts shared, so the ones below would appear on the host.
    if ! mount --make-rprivate /; then
        echo "the sandbox's mounts cannot be made private: is / a mount point?" >&2
        return 1
    fi
    if [ -n "$kept_data" ] && ! mount --bind "$kept_data" "$scratch/data"; then
        echo "$kept_data cannot be mounted in the sandbox" >&2
        return 1
    fi
    # etcd 3.5 resolves its data directory from /, and its user may not enter the backup directory.
    # So it gets the sandbox as /mnt. That hides a backup directory below /mnt, so cd comes first.
    if ! cd "$scratch" || ! mount --rbind "$scratch" /mnt; then
        echo "the sandbox directory cannot be mounted" >&2
        return 1
    fi
}

exec_sandbox_etcd() {
    local force=--force-new-cluster seconds_to_stop=1 peer_url=http://127.0.0.1:2380
    # A replay runs as a follower without a leader. If it were forced, it would let leases expire.
    [ -z "$stops_itself" ] || force=''
    # Data that is kept is forced only if the flags say so, and its clean stop must not be cut short.
    if [ -n "$kept_data" ]; then
        force=''
        seconds_to_stop=$limit
    fi
    # The environment is cleared, because etcd would take any ETCD_ variable as a setting.
    # ETCD_UNSUPPORTED_ARCH is kept, because etcd does not start without it on some processors.
    # shellcheck disable=SC2086  # `flags` has any number of words, and `force` may have none.
    exec setpriv --reuid "$uid" --regid "$gid" --clear-groups \
        env -i PATH="$PATH" \
        ${ETCD_UNSUPPORTED_ARCH:+ETCD_UNSUPPORTED_ARCH="$ETCD_UNSUPPORTED_ARCH"} \
        ${no_sync:+ETCD_UNSAFE_NO_FSYNC=true} \
        timeout -k "$seconds_to_stop" "$limit" "./$sandbox_process_name" \
        --name "${kept_name:-scratch}" --data-dir /mnt/data $force \
        --heartbeat-interval 10 --election-timeout 50 \
        --listen-client-urls "$endpoint" --advertise-client-urls "${kept_urls:-$endpoint}" \
        --listen-peer-urls "$peer_url" --initial-advertise-peer-urls "$peer_url" \
        --initial-cluster "scratch=$peer_url" $flags
}

await_sandbox_answer() {
    local sandbox_pid=$1
    local ask_pid
    until (exec 3<> /dev/tcp/127.0.0.1/2379) 2> /dev/null; do
        kill -0 "$sandbox_pid" 2> /dev/null || break
        sleep 0.01
    done
    # The query runs in the background, because it would wait for a crashed etcd until its timeout.
    ask > answer 2> errors &
    ask_pid=$!
    while kill -0 "$ask_pid" 2> /dev/null && kill -0 "$sandbox_pid" 2> /dev/null; do
        sleep 0.03
    done
    if ! kill -0 "$sandbox_pid" 2> /dev/null; then
        { kill -9 "$ask_pid"; wait "$ask_pid"; } 2> /dev/null
        echo "$sandbox_ended_line" >&2
        grep -E -m 5 'panic:|fatal|C \|' log >&2 || tail -n 5 log >&2
        return 1
    fi
    if ! wait "$ask_pid"; then
        echo "the sandbox etcd did not respond: $(cat errors)" >&2
        return 1
    fi
}
