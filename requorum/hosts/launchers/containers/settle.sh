# shellcheck shell=bash
# Wait until a unit has kept a lasting state and its process for three seconds. A service that exits
# at every start is active for a moment each time, so one reading is not enough.

await_settled_unit() {
    local unit=$1 seconds=$2 passing_states=$3
    local deadline=$((SECONDS + seconds)) since=$SECONDS before='' now
    while ((SECONDS < deadline)); do
        now=$(systemctl show "$unit" -p ActiveState -p MainPID)
        if [[ $now != "$before" || $now =~ ActiveState=($passing_states) ]]; then
            before=$now
            since=$SECONDS
        fi
        ((SECONDS - since >= 3)) && return 0
        sleep 0.25
    done
    return 1
}
