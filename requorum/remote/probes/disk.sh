# shellcheck shell=bash
# Measure the room on a directory's disk, and in memory. disk.py describes the results.

measure() {
    local directory=$1
    local report memory_kib
    # The device and the mount point may contain spaces, so columns are counted from the percentage.
    local sizes=' ([0-9]+) +[0-9]+ +(-?[0-9]+) +([0-9]+%|-) '
    missing=0
    # df fails on a directory that is yet to be created, so its nearest parent is measured.
    while [ ! -d "$directory" ]; do
        directory=$(dirname "$directory")
        missing=$((missing + 1))
    done
    report=$(df -Pk "$directory") || return 1
    [[ $report =~ $sizes ]] || return 1
    # shellcheck disable=SC2034  # The caller reads these results.
    {
        total=$((BASH_REMATCH[1] * 1024))
        free=$((BASH_REMATCH[2] * 1024))
        inodes=$(stat -f -c '%c %d' "$directory") || return 1
        memory_kib=$(awk '$1 == "MemAvailable:" {kib = $2} END {print kib == "" ? -1 : kib}' /proc/meminfo)
        memory=$((memory_kib * 1024))
    }
}
