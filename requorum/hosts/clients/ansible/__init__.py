"""The `[etcd]` group of an Ansible inventory."""
