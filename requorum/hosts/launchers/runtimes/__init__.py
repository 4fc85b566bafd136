"""How etcd is run: as a systemd service, in a container, as a static pod, or by an operator's commands. No I/O.

CONTRIBUTING.md describes how to add a runtime.
"""
