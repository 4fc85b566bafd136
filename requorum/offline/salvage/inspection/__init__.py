"""Describe local files of etcd without starting it: what they contain, what is damaged, and how they are related."""
