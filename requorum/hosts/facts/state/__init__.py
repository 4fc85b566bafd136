"""Read etcd's state from its API, its files and its service log."""
