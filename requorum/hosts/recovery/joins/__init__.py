"""Bring hosts back into the cluster, and handle those that return with old data."""
