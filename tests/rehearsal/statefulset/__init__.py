"""etcd in a StatefulSet."""
