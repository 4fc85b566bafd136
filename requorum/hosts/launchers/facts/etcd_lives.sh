# shellcheck shell=bash
# Find out whether the member is running, without starting a program.
# It needs process.sh, `asked_for`, and `is_proxy_argument` from process.py.

# Succeed if an etcd that may be the member runs. With an argument, it must be that many seconds old.
etcd_lives() {
    local least_seconds=$1 comm asked='' stat fields uptime
    for comm in /proc/[0-9]*/comm; do
        is_own_etcd "${comm%/comm}" || continue
        asked_for "$comm"
        # A concurrent survey runs `etcd --version`.
        [ "$asked" = --version ] && continue
        # A proxy has no data, and may run next to the member.
        is_proxy_argument "$asked" && continue

        if [ -z "$least_seconds" ]; then
            # A process that has exited meanwhile has passed those tests only for lack of arguments.
            [ -e "$comm" ] && return 0
            continue
        fi
        { read -r stat < "${comm%comm}stat" && read -r uptime _ < /proc/uptime; } 2> /dev/null ||
            continue
        # fields[19] is its start, in 1/100 s since the boot.
        read -ra fields <<< "${stat##*) }"
        [ $((${uptime%.*} - fields[19] / 100)) -lt "$least_seconds" ] || return 0
    done
    return 1
}
