"""Find out whether the scripts that start etcd would delete its data during a recovery."""
