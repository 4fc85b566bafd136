"""Containers, Compose projects and static pods."""
