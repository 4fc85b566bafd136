# A Kubernetes control plane built by kubeadm, with etcd on hosts of its own (docs/guides/kubernetes.md).
#
# external.yaml explains the other fields.
cluster: prod
ssh: {user: ops, sudo: true}

etcd:
  hosts:
    etcd-0.example.com: {address: 192.0.2.8}
    etcd-1.example.com: {address: 192.0.2.12}
    etcd-2.example.com: {address: 192.0.2.13}

# List every control-plane node. Requorum restarts their API servers, and keeps --etcd-servers in step with the member
# list. An API server that is left out keeps serving objects that etcd has lost.
masters:
  hosts:
    cp-0.example.com: {address: 192.0.2.20}
    cp-1.example.com: {address: 192.0.2.21}
