"""Removed members that come back with their old data."""
