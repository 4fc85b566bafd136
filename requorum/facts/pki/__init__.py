"""Certificates and their authorities."""
