# shellcheck shell=bash
# Print the state of a member whose data alone is changed, as `systemctl show` would.
# Only the process decides whether it is active. This needs `etcd_lives` and read_only.sh.

# These come from preamble.py.
: "${etcd_user=}" "${etcd_fence=}" "${etcd_unit=}" "${etcd_engine=}"
: "${etcd_operators_commands=}" "${etcd_own_unit=}"

# Print whether the unit starts at boot, and any further properties that the arguments ask for.
print_launcher_boot_state() {
    local shown
    shown=$(systemctl show "$etcd_unit" -p UnitFileState "$@")
    # Where no unit can be enabled, the system may start it in another way.
    if [[ $shown == *UnitFileState=disabled* ]]; then
        if [ ! -w /etc/systemd/system ] || is_read_only_by_design /etc/systemd/system; then
            shown=${shown/UnitFileState=disabled/UnitFileState=}
        fi
    fi
    echo "$shown"
}

launcher_state() {
    printf '%s\n' LoadState=loaded FragmentPath= "User=$etcd_user" "Fence=$etcd_fence" DropInPaths=
    if etcd_lives; then
        printf '%s\n' ActiveState=active SubState=running
    else
        printf '%s\n' ActiveState=inactive SubState=dead
    fi
    if [ -f "$etcd_fence" ]; then
        echo OurFence=yes
    fi
    if [[ -n $etcd_operators_commands || -z $etcd_unit ]]; then
        # It is unknown whether etcd starts at boot.
        echo UnitFileState=
    elif [ -n "$etcd_own_unit" ]; then
        print_launcher_boot_state -p LoadState
    else
        # The unit is a supervisor's, which has to run for etcd to start. Podman has no daemon.
        print_launcher_boot_state
        if [ "$etcd_engine" != podman ] && ! systemctl is-active --quiet "$etcd_unit"; then
            echo Supervisor=down
        fi
    fi
}
