"""List the keys that only discarded data has, after the cluster is recovered."""
