"""Which step runs when, on which host and in which process."""
