"""What a running member answers over the v3 API, and the interface of a client."""
