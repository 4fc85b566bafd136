"""The format of etcd's write-ahead log (WAL)."""
