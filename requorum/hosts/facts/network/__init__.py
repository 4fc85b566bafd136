"""Addresses, names and ports."""
