"""Read and compare the keys in local files, without etcd."""
