"""Run every test once, over as many sittings as it takes. `tox -e all` uses this package."""
