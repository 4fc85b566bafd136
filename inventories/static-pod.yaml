# etcd as a static pod on OpenShift 3.10 or 3.11 masters (/etc/origin/node/pods/etcd.yaml), with SSH as root.
#
# Requorum detects the static pod. It stops etcd by moving the manifest, and removes the liveness probe for the duration
# of the recovery. The node service must be running. The masters are updated as described in
# colocated.yaml.
cluster: prod
ssh: {user: root}

etcd:
  # runtime: static-pod        # refuse to run if another runtime is found; the default is auto
  hosts:
    master-0.example.com: {address: 192.0.2.20}
    master-1.example.com: {address: 192.0.2.21}
    master-2.example.com: {address: 192.0.2.22}

masters:
  hosts:
    master-0.example.com: {}
    master-1.example.com: {}
    master-2.example.com: {}

backup: {directory: /backup, fetch: true}
confirm: true
