"""Decide what state the cluster is in, and which member survives."""
