"""The part of the plugin that is only for etcd on hosts."""
