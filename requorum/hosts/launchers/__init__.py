"""How a host runs etcd: recognize its launcher, read its settings, and stop, fence and start it.

Only its own file in `kinds` knows a launcher. Other folders ask `HostFacts.advisor` how the runtime behaves.
"""
