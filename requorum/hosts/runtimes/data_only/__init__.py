"""A runtime that changes only data, for any etcd that can be stopped and started."""
