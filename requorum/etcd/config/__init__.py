"""Read and edit etcd's settings in the text of a unit, a manifest, an environment file or a command."""
