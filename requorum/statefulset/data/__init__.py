"""Judge copies of the volumes on the control node, and make the snapshot for a rebuild."""
