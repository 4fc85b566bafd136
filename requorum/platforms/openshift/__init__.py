"""OpenShift 3 masters."""
