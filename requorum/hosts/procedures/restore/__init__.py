"""The restore: start a new cluster from a snapshot."""
