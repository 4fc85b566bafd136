# shellcheck shell=bash
# Save snapshot.db in the current directory through `oc exec`, or else with the host's etcdctl.
#
# It needs `own_access` and save_snapshot.sh.

# The installer uses /usr/local/bin, which sudo may leave out of PATH.
PATH=$PATH:/usr/local/bin

# `oc_snapshot` is a file in the data directory, the only persistent place that the pod can write to.
# The further arguments are the beginning of a command that runs oc.
save_snapshot_by_oc() {
    local oc_snapshot=$1 oc_snapshot_seconds=$2 etcdctl_seconds=$3 oc_fallback_note=$4
    shift 4
    local pod options output url='' ca='' cert='' key=''
    # Ask the container for the pod's name, because the node's name may differ from the host's.
    pod=$(timeout -k 1 10 docker ps --filter label=io.kubernetes.container.name=etcd \
        --filter label=io.kubernetes.pod.namespace=kube-system \
        --format '{{.Label "io.kubernetes.pod.name"}}' 2> /dev/null | head -n 1)
    [ -n "$pod" ] || pod=master-etcd-$(uname -n | tr '[:upper:]' '[:lower:]')
    own_access
    options="--endpoints=$url --cacert=$ca --cert=$cert --key=$key"
    options+=" --command-timeout=${oc_snapshot_seconds}s"
    # The file of an interrupted attempt must not pass for this one's.
    rm -f "$oc_snapshot" "$oc_snapshot.part" "$oc_fallback_note" || return 1
    output=$(timeout $((oc_snapshot_seconds + 40)) "$@" exec -n kube-system "$pod" -c etcd -- \
        /bin/sh -c "ETCDCTL_API=3 etcdctl $options snapshot save $oc_snapshot" < /dev/null 2>&1)
    # The exit code of oc is unreliable, so check for the file.
    if [ -s "$oc_snapshot" ] && mv -fT "$oc_snapshot" snapshot.db; then
        echo "saved by oc exec in the pod $pod" && return
    fi

    rm -f "$oc_snapshot" "$oc_snapshot.part"
    echo "oc exec in the pod $pod saved nothing (${output:-no output})," \
        "so etcdctl was run on the host instead" | tee "$oc_fallback_note"
    save_snapshot_by_etcdctl "$etcdctl_seconds"
}
