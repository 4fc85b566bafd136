# shellcheck shell=bash
# Override etcd's unit until the script ends. To keep an image, it needs image_pulls.sh.

: "${start_drop_in=}"

remove_start_drop_in() {
    rm -f "$start_drop_in"
    rmdir "$(dirname "$start_drop_in")" 2> /dev/null
    systemctl daemon-reload
}

append_to_drop_in() {
    local drop_in=$1 directives=$2
    [ -n "$directives" ] || return 0
    mkdir -p "${drop_in%/*}" || return 1
    # The unit's commands may contain secrets.
    (umask 077; printf '[Service]\n%s\n' "$directives" >> "$drop_in")
}

override_unit() {
    local unit=$1 timeout_directive=$2 keeps_image=$3 forced_drop_in=$4
    local commands=''
    # A script that was killed has left its drop-in behind.
    [ ! -e "$start_drop_in" ] || remove_start_drop_in
    if [ -n "$keeps_image" ]; then
        commands=$(without_pulls "$unit") || return 1
    fi
    [ -n "$timeout_directive$commands" ] || return 0

    trap remove_start_drop_in EXIT
    trap 'exit 1' HUP INT TERM
    [ -z "$commands" ] || echo "This start does not pull an image that the host already has."
    # The commands of a forced start go into its own drop-in, so that they cannot outlast it.
    if [ -e "$forced_drop_in" ]; then
        append_to_drop_in "$forced_drop_in" "$commands" || return 1
    else
        append_to_drop_in "$start_drop_in" "$commands" || return 1
    fi
    append_to_drop_in "$start_drop_in" "$timeout_directive" && systemctl daemon-reload
}
