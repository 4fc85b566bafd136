"""Run every test once, and continue after an interruption. `tox -e all` uses this package."""
