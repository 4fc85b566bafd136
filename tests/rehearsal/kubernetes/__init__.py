"""The etcd of kubeadm and of k3s."""
