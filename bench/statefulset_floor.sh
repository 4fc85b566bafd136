#!/bin/bash
# The floor of a rebuild: restore the database of etcd-0 into all three volumes of the lab's plain StatefulSet.
# It knows the survivor, does not replay the WAL, and cannot be resumed. It works on the three members at once.
#
# usage: statefulset_floor.sh IMAGE BACKUP_DIR
set -euo pipefail
image=$1
cd "$2"
pods=(etcd-0 etcd-1 etcd-2)
cluster=etcd-0=http://etcd-0.etcd:2380,etcd-1=http://etcd-1.etcd:2380,etcd-2=http://etcd-2.etcd:2380

on_each_pod() {
    local pod pid pids=()
    for pod in "${pods[@]}"; do
        "$1" "$pod" &
        pids+=($!)
    done
    for pid in "${pids[@]}"; do
        wait "$pid"
    done
}

print_maintenance_pod() {
    cat << END
---
apiVersion: v1
kind: Pod
metadata: {name: $1}
spec:
  automountServiceAccountToken: false
  terminationGracePeriodSeconds: 1
  securityContext: {runAsNonRoot: true, runAsUser: 1000, fsGroup: 1000, seccompProfile: {type: RuntimeDefault}}
  containers:
  - name: maintenance
    image: $image
    command: [sh, -c, 'trap "exit 0" TERM; sleep 3600 & wait']
    securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
    volumeMounts: [{name: data, mountPath: /data}, {name: work, mountPath: /scratch}]
  volumes:
  - {name: data, persistentVolumeClaim: {claimName: data-$1}}
  - {name: work, emptyDir: {}}
END
}

# The pod waits for a reply, because kubectl may otherwise drop the end of the output.
fetch_survivor() {
    local size checksum
    mkfifo reply
    kubectl exec -i etcd-0 -- sh -ec '
        cd /scratch
        tar --sparse --exclude="*.tmp" -cf volume.tar -C /data member wal
        stat -c %s volume.tar
        sha256sum volume.tar
        cat volume.tar
        read -r _' 0<> reply | {
        read -r size
        read -r checksum
        head -c "$size" > volume.tar
        echo > reply
        sha256sum --check <<< "$checksum"
    }
    tar -xf volume.tar member/snap/db
}

restore() {
    kubectl exec -i "$1" -- sh -ec "
        cat > /scratch/db
        etcdutl snapshot restore /scratch/db --skip-hash-check --data-dir=/data/new --name=$1 \
            --initial-advertise-peer-urls=http://$1.etcd:2380 --initial-cluster=$cluster \
            --initial-cluster-token=rebuilt" < member/snap/db
}

swap() {
    kubectl exec "$1" -- sh -ec '
        cd /data
        mkdir old
        [ ! -e member ] || mv member old/
        [ ! -e wal ] || mv wal old/
        mv new/member/wal new/member .
        sync -f .'
}

wait_until_serving() {
    local deadline=$((SECONDS + 300))
    until kubectl exec "$1" -- etcdctl get health; do
        ((SECONDS < deadline))
        sleep 0.5
    done
}

print_hash() {
    kubectl exec "$1" -- etcdctl --command-timeout=60s endpoint hashkv
}

kubectl scale statefulset etcd --replicas=0
kubectl wait --for=delete --timeout=5m pod "${pods[@]}"
for pod in "${pods[@]}"; do
    print_maintenance_pod "$pod"
done | kubectl create --validate=false -f -
kubectl wait --for=condition=Ready --timeout=5m pod "${pods[@]}"

fetch_survivor
on_each_pod restore
on_each_pod swap

kubectl delete pod "${pods[@]}"
kubectl scale statefulset etcd --replicas=3
on_each_pod wait_until_serving
hashes=$(on_each_pod print_hash)
echo "$hashes"
[[ -n $hashes && $(sort -u <<< "$hashes" | wc -l) == 1 ]]
