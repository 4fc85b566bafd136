# shellcheck shell=bash
# Print the process IDs of etcd's static pod. Any other etcd is not Requorum's to stop.
# This needs `is_own_etcd` and `asked_for`.

# This comes from changes.py.
: "${proxy_subcommands=}"

# Print the processes of OpenShift's pod.
member_pod_processes() {
    local process
    for process in /proc/[0-9]*; do
        is_own_etcd "$process" || continue
        # A workload's etcd has a network of its own.
        [ "$process/ns/net" -ef /proc/self/ns/net ] || continue
        # `etcd gateway` runs outside the pods.
        grep -qs kubepods "$process/cgroup" || continue
        echo "${process#/proc/}"
    done
}

# Print the processes of kubeadm's pod.
pod_processes() {
    local peer_port=$1 comms comm process asked urls
    comms=$(grep -lx etcd /proc/[0-9]*/comm 2> /dev/null)
    for comm in $comms; do
        process=${comm%/comm}
        # An etcd with the host's root directory is in no container.
        [ "$process/root" -ef / ] && continue
        # A workload's etcd has a network of its own.
        [ "$process/ns/net" -ef /proc/self/ns/net ] || continue
        is_own_etcd "$process" || continue
        # Neither a proxy nor the `etcd --version` of a concurrent survey is a member.
        asked_for "$comm"
        [[ $asked =~ ^(--version|$proxy_subcommands)$ ]] && continue
        # An etcd that listens on another peer port belongs to another cluster.
        urls=$(grep -zs -e '^--listen-peer-urls=' "$process/cmdline" | tr -d '\0')
        [[ -n $urls && $urls, != *:"$peer_port",* ]] && continue
        echo "${process#/proc/}"
    done
}

# Name every etcd on the host, because the one that has not stopped may be outside the pod.
report_etcd_outliving_manifest() {
    local seconds=$1 destination=$2
    echo "etcd is still running $seconds s after its manifest was moved to $destination:" \
        "$(grep -lx etcd /proc/[0-9]*/comm 2> /dev/null | tr '\n' ' ')" >&2
}
