#!/bin/bash
# Create a local volume for each claim that is scheduled to this node, and delete it with its claim.
# Usage: provisioner.sh NODE DIRECTORY
set -euo pipefail
node=$1
directory=$2

create_volume() {
  mkdir -p "$directory/$volume"
  # The kubelet applies fsGroup to a local volume, but not to a hostPath.
  kubectl apply --server-side --validate=false -f - <<END
apiVersion: v1
kind: PersistentVolume
metadata: {name: $volume}
spec:
  storageClassName: $class
  capacity: {storage: $size}
  accessModes: $modes
  claimRef: {namespace: "$namespace", name: "$claim", uid: $uid}
  local: {path: $directory/$volume}
  nodeAffinity:
    required:
      nodeSelectorTerms:
      - matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [$node]}]
END
}

delete_volume() {
  rm -rf "${directory:?}/$volume"
  kubectl delete persistentvolume "$volume" --ignore-not-found --wait=false
}

template='{.type}'
for field in metadata.{uid,namespace,name,'annotations.volume\.kubernetes\.io/selected-node'} \
  spec.{storageClassName,resources.requests.storage,accessModes,volumeName}; do
  template+="|{.object.$field}"
done

declare -A created
while IFS='|' read -r event uid namespace claim selected class size modes bound; do
  [ "$selected" = "$node" ] || continue
  volume=pvc-$uid
  if [ "$event" = DELETED ]; then
    delete_volume
  elif [[ $class == local && -z $bound && -z ${created[$uid]:-} ]]; then
    create_volume
    created[$uid]=yes
  fi
done < <(kubectl get persistentvolumeclaims -A --watch --output-watch-events -o "jsonpath=$template{'\n'}")
