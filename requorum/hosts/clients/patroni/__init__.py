"""Patroni: its keys in etcd, and the election of its leader after a recovery."""
