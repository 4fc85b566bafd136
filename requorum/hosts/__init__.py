"""The deployment on hosts, which Requorum reaches over SSH: systemd, containers, Compose, kubeadm and OpenShift."""
