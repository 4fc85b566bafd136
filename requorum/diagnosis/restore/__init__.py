"""Decide whether a snapshot may be restored, and recognize an earlier restore."""
