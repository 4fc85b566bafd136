"""The deployment on hosts, which Requorum reaches over SSH: systemd, containers, Compose, kubeadm and OpenShift.

It has their survey, their diagnosis, and every recovery, restore and repair on them.
"""
