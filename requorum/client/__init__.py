"""Requests to a serving etcd member."""
