"""Emptied hosts whose settings are unknown: keep etcd from running there, learn its settings, and let them join."""
