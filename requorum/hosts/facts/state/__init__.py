"""etcd's state, from its API, its files and its log."""
