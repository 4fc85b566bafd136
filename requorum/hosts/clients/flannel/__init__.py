"""Flannel: /etc/sysconfig/flanneld, the daemon, and its leases in etcd."""
