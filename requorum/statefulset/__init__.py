"""Operate etcd in a Kubernetes StatefulSet, through kubectl and with a namespaced Role."""
