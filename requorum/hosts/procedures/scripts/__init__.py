"""Fetch the scripts that start etcd on a host. `offline.scripts` judges them."""
