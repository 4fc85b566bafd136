"""Describe and compare the hosts' data for `etcd.survival`, and word what it decides."""
