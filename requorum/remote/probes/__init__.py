"""The reads that work on any machine, whatever runs etcd there: disks, ports and files."""
