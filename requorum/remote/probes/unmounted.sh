# shellcheck shell=bash
# Print the mount points at or above the given paths that are configured, in fstab or as a unit,
# but not mounted. Each is followed by two slashes, which no resolved path contains.
unmounted() {
    local at places=()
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
    # systemctl takes a path for its mount unit, but one in /dev or /sys for a device.
    if [[ " ${places[*]}" =~ \ /(dev|sys) ]]; then
        mapfile -t places < <(systemd-escape -p --suffix=mount "${places[@]}" | tr ' ' '\n')
        [ "${#places[@]}" -gt 0 ] || return 0
    fi
    # Only a configured mount is loaded. An empty line separates the units.
    systemctl show "${places[@]}" -p Where -p LoadState -p ActiveState | awk -F= '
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
