# shellcheck shell=bash
# Print the traces of k3s or RKE2. This changes nothing, and prints no token.

# $1 is the program, and $2 is its server's unit.
trace_distribution() {
    local name=$1 unit=$2 settings root path
    # Later sources override earlier ones.
    settings=$(grep -hsv '^\s*#' /etc/default/"${unit%.*}" /etc/sysconfig/"${unit%.*}" /etc/systemd/system/"$unit".env \
        /etc/rancher/"$name"/config.yaml{,.d/*.yaml} /etc/systemd/system/"$unit"{,.d/*.conf} | tr -d "\"'\\\\" | tr '\n' ' ')
    root=$(grep -oE "((^|\s)(data-dir:|--data-dir|-d)|${name^^}_DATA_DIR)[=[:space:]]+/\S+" <<< "$settings" | tail -n 1)
    if [ -n "$root" ]; then root=/${root#*/}; else root=/var/lib/rancher/$name; fi
    echo "$name-root=$root"
    for path in "$root"/server/db/etcd/member /etc/systemd/system/"$unit" /usr/{local/,}lib/systemd/system/"$unit"; do
        [ ! -e "$path" ] || echo "$name=$path"
    done
    [ ! -e "$root/server/db/etcd" ] || return 0
    if [[ -e $root/server/db/state.db && ! $settings =~ cluster-init|CLUSTER_INIT|server:|--server|K3S_URL ]]; then
        echo "$name-role=sqlite"
    elif [[ -d $root/agent && ! -e $root/server/tls && ! -L /etc/systemd/system/multi-user.target.wants/$unit ]]; then
        echo "$name-role=agent"  # RKE2 installs the units of both roles.
    fi
}
