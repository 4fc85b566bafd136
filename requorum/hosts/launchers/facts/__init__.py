"""The commands and parsers that show what runs etcd on a host, in which state, and with which settings. No I/O."""
