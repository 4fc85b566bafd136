# A Kubernetes control plane built by kubeadm, with etcd as a static pod on each node (docs/guides/kubernetes.md).
#
# List the control-plane nodes and nothing else. Requorum finds the manifests, the certificates and the API servers, and
# takes etcdctl from etcd's image. external.yaml explains the other fields.
cluster: prod
ssh: {user: ops, sudo: true}

etcd:
  hosts:
    cp-0.example.com: {address: 192.0.2.20}
    cp-1.example.com: {address: 192.0.2.21}
    cp-2.example.com: {address: 192.0.2.22}
