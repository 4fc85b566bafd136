"""The reports that are built from a journal."""
