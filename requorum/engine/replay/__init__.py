"""Fetch the files of a salvage from the hosts, and let a host's etcd replay them."""
