"""etcd as a service of a Docker Compose project."""
