"""The addresses of a host, and its links to its peers."""
