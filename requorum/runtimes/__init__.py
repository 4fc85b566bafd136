"""How etcd is run: as a systemd service, in a container, or as a static pod. No I/O."""
