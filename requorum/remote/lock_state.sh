# shellcheck shell=bash
# Print the state of the host lock. This changes nothing. It needs is_running.sh.

print_host_lock() {
    local lock_file=$1
    local line pid started busy=no alive=yes
    # flock would create the file.
    [ -e "$lock_file" ] || exit 0
    # Where flock is not installed, no change can have started.
    if command -v flock > /dev/null; then
        flock -s -n "$lock_file" true || busy=yes
    fi
    line=$(cat "$lock_file") || exit
    read -r _ pid started _ <<< "$line"
    # With an empty ID, /proc/stat would be read.
    is_running "${pid:-none}" "$started" || alive=no
    echo "$busy $alive $line"
}
