# shellcheck shell=bash disable=SC2154  # The variables come from hosts/launchers/facts/preamble.py.
# Print the state of a member whose data alone is changed, as `systemctl show` would. Only the process counts.

launcher_state() {
    printf '%s\n' LoadState=loaded FragmentPath= "User=$etcd_user" "Fence=$etcd_fence" DropInPaths=
    if etcd_lives; then
        printf '%s\n' ActiveState=active SubState=running
    else
        printf '%s\n' ActiveState=inactive SubState=dead
    fi
    [ ! -f "$etcd_fence" ] || echo OurFence=yes
    if [[ $etcd_launcher == commands || -z $etcd_unit ]]; then
        echo UnitFileState=
    elif [ "$etcd_launcher" = unit ]; then
        systemctl show "$etcd_unit" -p UnitFileState -p LoadState
    else
        systemctl show "$etcd_unit" -p UnitFileState
        [ "$etcd_engine" = podman ] || systemctl is-active --quiet "$etcd_unit" || echo Supervisor=down
    fi
}
