"""The platforms that use etcd and must follow its member list, one subpackage each.

A platform implements `hosts.platform.Platform` and is listed in `registry`. If it runs on the hosts, it also has a
subclass of `requorum.hosts.facts.clients.ClientState`. Platforms do not import each other; `base` has what they share.
"""
