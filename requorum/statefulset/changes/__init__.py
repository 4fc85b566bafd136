"""The changes that the executor applies to a StatefulSet. Each is safe to interrupt at any point."""
