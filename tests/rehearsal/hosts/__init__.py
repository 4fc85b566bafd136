"""Logins, old systems and hosts that lack programs."""
