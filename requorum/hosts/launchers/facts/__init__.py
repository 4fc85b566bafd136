"""How a host runs etcd, and where its settings come from."""
