"""Bring deleted keys back into the running cluster of a StatefulSet."""
