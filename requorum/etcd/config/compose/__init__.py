"""Read and edit etcd's settings in a Compose project."""
