"""Issue certificates for hosts that join or have moved, and replace expired or wrong ones."""
