"""The ways in which a host starts etcd."""
