"""Rebuild a database from the readable pages of damaged ones, and from the WAL."""
