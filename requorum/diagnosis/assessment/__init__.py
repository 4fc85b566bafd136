"""Decide whose data is kept, and what each host has compared with that data."""
