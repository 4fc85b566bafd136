"""Return the changes that stop, fence, start and force etcd.

A launcher is what starts etcd on a host. A runtime is the class that operates one or more kinds of launcher.
"""
