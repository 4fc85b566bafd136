"""How etcd is run: as a systemd service, in a container, or as a static pod. No I/O.

To add a runtime, subclass `base.Runtime`, detect it in `requorum.facts.deployment.runtime`, and list it in `registry.RUNTIMES`.
"""
