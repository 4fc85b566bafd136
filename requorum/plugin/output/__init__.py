"""What the operator sees and confirms in the terminal."""
