"""Read the log of etcd's static pod, under kubeadm or RKE2."""

from requorum.common.shell import assign, shell_script

POD_LOGS = "/var/log/pods/kube-system_etcd-*/etcd"
"""Where the kubelet has that log written, under every container runtime."""
POD_LOG = shell_script("remote/probes/pod_log.sh") + assign(pod_logs_glob=POD_LOGS)
"""Defines the shell function `pod_log COUNT`."""
LOG_MATCHES = shell_script("remote/probes/log_matches.sh")
"""Defines the shell function `select_newest PATTERN FREQUENT`."""
