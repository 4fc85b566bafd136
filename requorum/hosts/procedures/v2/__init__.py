"""The v2 store: its backup, and the comparison of its keys."""
