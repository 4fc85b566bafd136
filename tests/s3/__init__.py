"""Tests against a real S3 server on loopback. `tox -e rotating` runs them."""
