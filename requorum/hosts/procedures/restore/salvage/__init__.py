"""Make the snapshot of a restore: fetch a base and a WAL, and let a host's etcd replay them."""
