"""The clients of etcd that must follow its member list, one subpackage each."""
