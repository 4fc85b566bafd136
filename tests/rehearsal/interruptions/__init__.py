"""Runs that are killed, cut off or started twice."""
