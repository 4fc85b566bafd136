# shellcheck shell=bash
# Print the mount points at or above the given paths that are configured, in fstab or as a unit,
# but not mounted. Each is followed by two slashes, which no resolved path contains.
unmounted() {
    local at places=() units
    local -A seen=()
    # Each place is listed once, because systemd searches for the files of every unit it is asked about.
    while read -r at; do
        while [ "${#at}" -gt 1 ] && [ -z "${seen[$at]-}" ]; do
            places+=("$at")
            seen[$at]=yes
            at=${at%/*}
        done
    done < <(readlink -m -- "$@")
    [ "${#places[@]}" -gt 0 ] || return 0
    units=$(systemd-escape -p --suffix=mount "${places[@]}") || return 0
    # Only a configured mount is loaded. An empty line separates the units.
    # shellcheck disable=SC2086  # Each unit is one word.
    systemctl show $units -p Where -p LoadState -p ActiveState | awk -F= '
        function report() {
            is_mounted = (active == "active" || active == "reloading")
            if (load == "loaded" && !is_mounted && !seen[where]++) printf "%s//", where
            load = ""
        }
        $1 == "Where" {where = $2}
        $1 == "LoadState" {load = $2}
        $1 == "ActiveState" {active = $2}
        NF == 0 {report()}
        END {report()}'
}
