"""How a host runs etcd: recognize its launcher, and read its state and settings. No I/O.

Only its own file in `kinds` knows a launcher. Other folders ask `HostFacts.advisor` how the runtime behaves.
"""
