"""Find and verify the snapshot that `--restore` names, and offer another if it is damaged."""
