"""Kubernetes control planes whose components are static pods, as kubeadm installs them."""
