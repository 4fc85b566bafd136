"""Readers for etcd's data directory: the database, Raft snapshots and the WAL."""
