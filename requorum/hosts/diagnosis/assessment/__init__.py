"""Decide whose data is kept, and compare each host's data with it."""
