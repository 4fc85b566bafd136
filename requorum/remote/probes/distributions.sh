# shellcheck shell=bash
# Print the traces of k3s or RKE2. This changes nothing, and prints no token.

# Print all settings on one line, without comments and quotes. Later sources override earlier ones.
join_distribution_settings() {
    local name=$1 unit=$2
    grep -hsv '^\s*#' \
        /etc/default/"${unit%.*}" /etc/sysconfig/"${unit%.*}" /etc/systemd/system/"$unit".env \
        /etc/rancher/"$name"/config.yaml{,.d/*.yaml} /etc/systemd/system/"$unit"{,.d/*.conf} |
        tr -d "\"'\\\\" | tr '\n' ' '
}

# The arguments are the program, and its server's unit.
trace_distribution() {
    local name=$1 unit=$2
    local settings root path
    local data_dir_setting="((^|\s)(data-dir:|--data-dir|-d)|${name^^}_DATA_DIR)[=[:space:]]+/\S+"
    local cluster_setting='cluster-init|CLUSTER_INIT|server:|--server|K3S_URL'
    settings=$(join_distribution_settings "$name" "$unit")
    root=$(grep -oE "$data_dir_setting" <<< "$settings" | tail -n 1)
    if [ -n "$root" ]; then
        # The value begins at the first slash.
        root=/${root#*/}
    else
        root=/var/lib/rancher/$name
    fi
    echo "$name-root=$root"
    for path in "$root"/server/db/etcd/member /etc/systemd/system/"$unit" \
        /usr/{local/,}lib/systemd/system/"$unit"; do
        [ ! -e "$path" ] || echo "$name=$path"
    done

    # A role is printed only for a host that is shown to have no etcd.
    [ ! -e "$root/server/db/etcd" ] || return 0
    # A server that bootstraps or joins a cluster uses etcd, even if it has a file of SQLite.
    if [[ -e $root/server/db/state.db && ! $settings =~ $cluster_setting ]]; then
        echo "$name-role=sqlite"
    elif [[ -d $root/agent && ! -e $root/server/tls ]]; then
        # RKE2 installs the units of both roles, so only an enabled unit shows a server.
        [ -L /etc/systemd/system/multi-user.target.wants/"$unit" ] || echo "$name-role=agent"
    fi
}
