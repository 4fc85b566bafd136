"""Repairs of members, certificates, addresses and alarms."""
