"""Write deleted keys back into a serving cluster. A deployment supplies the client and the old keys."""
