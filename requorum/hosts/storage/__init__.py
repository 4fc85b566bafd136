"""Read a member's WAL and database from its host. `etcd.storage` parses them."""
