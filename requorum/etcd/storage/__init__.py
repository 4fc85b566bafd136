"""Read etcd's database, Raft snapshots and WAL, and decide whether two copies have the same history."""
