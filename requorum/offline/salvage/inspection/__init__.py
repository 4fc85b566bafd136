"""`requorum inspect`: describe local files of etcd without starting it."""
