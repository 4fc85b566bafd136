"""Tests against a real S3 server on loopback. `tox -e rotating` draws from them."""
