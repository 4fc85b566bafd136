# shellcheck shell=bash
# Print the pods on this node that look like members of a StatefulSet of etcd, and their data.

trace_statefulset_pods() {
    local logs pod directory
    # On kubeadm's control plane, the operator means its own etcd.
    [ -e /etc/kubernetes/pki/etcd ] && return 0
    # The logs are in NAMESPACE_NAME_UID. A StatefulSet's pod has a number at the end of its name.
    # A static pod may have one too, but its UID has no hyphens.
    for logs in /var/log/pods/*-[0-9]{,[0-9]}_*-*/etcd; do
        pod=${logs%/etcd}
        pod=${pod##*/}
        directory=/var/lib/kubelet/pods/${pod##*_}
        # The logs outlive `kubeadm reset`.
        [ -d "$directory" ] || continue
        echo "pod=${pod%_*}"
        timeout -k 1 2 find "$directory/volumes" -maxdepth 6 -type d -name member \
            -printf 'pod-data=%h\n' 2> /dev/null
    done
    return 0
}
