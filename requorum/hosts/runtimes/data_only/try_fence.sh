# shellcheck shell=bash
# Find out, on a fenced host without data, whether the launcher removes the fence or the data.
#
# This needs launcher.sh, barrier.sh, fence.sh, facts/launcher_log.sh and `mkdir_like`.

# The first two come from facts/preamble.py, and the others from those scripts.
: "${etcd_fence=}" "${etcd_data_dir=}" "${stopped_note=}" "${exit_at_fence=}"

last_exit_at_fence() {
    read_launcher_log 50 2> /dev/null | grep -aE "$exit_at_fence" | tail -n 1
}

# Run the start command until shortly after etcd has exited, and then run the stop command.
try_fence() {
    local start_command=$1 stop_command=$2 output_file=$3 scripts=$4
    local member=$etcd_data_dir/member
    # This file stands for the data.
    local test_file=$member/requorum.tmp
    local end=$((SECONDS + 6)) earlier_exit removed=''
    # The log may already have such an exit, which must not be taken for this trial's.
    earlier_exit=$(last_exit_at_fence)
    mkdir_like "$etcd_data_dir" "$member" || return 1
    : > "$test_file" || return 1
    rm -f "$stopped_note" || return 1
    if ! start_trial "$start_command" "$stop_command" "$output_file"; then
        rm "$test_file"
        rmdir "$member"
        return 1
    fi
    while [[ -f $etcd_fence && -e $test_file ]] && ((SECONDS < end)); do
        # Once etcd has exited, the launcher gets two more seconds to react to that.
        if ((end > SECONDS + 2)) && [ "$(last_exit_at_fence)" != "$earlier_exit" ]; then
            end=$((SECONDS + 2))
        fi
        sleep 0.1
    done
    stop_member "$stop_command" 10 60 || return 1
    end_trial

    [ -e "$test_file" ] || removed="a test file in $member"
    [ -f "$etcd_fence" ] || removed="the fence $etcd_fence"
    rm -f "$test_file"
    rmdir "$member" 2> /dev/null
    [ -n "$removed" ] || return 0
    # Without the fence, etcd may have made an empty member, which no later run must take for data.
    if [ -d "$member/wal" ]; then
        mv -T "$member" "$etcd_data_dir/openshift-backup-trial-$(date +%s)"
    fi
    report_deletion "$removed" "$scripts"
}
