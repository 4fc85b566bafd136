# shellcheck shell=bash
# Notice the setup script of Bitnami's image. The etcd that it runs is about to be stopped again.

# The first comes from facts/preamble.py, and the others from changes.py.
: "${etcd_data_dir=}" "${bitnami_setup_name=}" "${bitnami_data_dir=}"

is_setting_up() {
    local process name
    for process in /proc/[0-9]*; do
        { read -r name < "$process/comm"; } 2> /dev/null || continue
        [ "$name" = "$bitnami_setup_name" ] || continue
        # Another container may run a script of the same name, so the data directory decides.
        [ "$process/root$bitnami_data_dir" -ef "$etcd_data_dir" ] && return 0
    done
    return 1
}
