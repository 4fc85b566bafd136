# shellcheck shell=bash
# Take the host lock, and hold it until the standard input closes.
#
# The lock's line is TOKEN PID START_TIME DESCRIPTION, where the process is its holder.
# It needs is_running.sh, and the function `may_claim_lock`, which judges the present `line`.

claim_host_lock() {
    local lock_file=$1 wait_seconds=$2 token=$3 description=$4
    local reply_taken=$5 reply_other=$6 reply_busy=$7
    local line pid started stat
    if ! command -v flock > /dev/null; then
        echo "flock is not installed" >&2
        exit 1
    fi
    [ -d "${lock_file%/*}" ] || mkdir -m 0755 "${lock_file%/*}"
    exec 8>> "$lock_file" || exit
    # The lock must not pass to another run in the middle of a change.
    if ! flock -w "$wait_seconds" 8; then
        echo "$reply_busy"
        exit 0
    fi
    line=$(cat "$lock_file")
    if ! may_claim_lock; then
        # The rest of this reply has the format of lock_state.sh.
        echo "$reply_other no no $line"
        exit 0
    fi

    # The previous holder can outlive a lost connection by hours.
    read -r _ pid started _ <<< "$line"
    is_running "${pid:-none}" "$started" && kill -9 "$pid"

    read -r stat < /proc/$$/stat
    # shellcheck disable=SC2086  # This splits the fields after the name. The 20th is the start time.
    set -- ${stat##*) }
    printf '%s %s %s %s\n' "$token" $$ "${20}" "$description" > "$lock_file" || exit
    # This run's own changes need the flock.
    exec 8>&-
    echo "$reply_taken"
    exec cat > /dev/null
}
