"""Paths on an OpenShift master."""

KUBECONFIG = "/etc/origin/master/admin.kubeconfig"
"""The administrator's credentials, which Requorum uses for oc."""
