"""How a host runs etcd: recognize its launcher, read its settings, and stop, fence and start it.

No other folder compares the kind of a launcher or a runtime. Other code asks `HostFacts.advisor` how it behaves.
"""
