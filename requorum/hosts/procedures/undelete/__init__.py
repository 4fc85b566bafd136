"""The undelete: write deleted keys back into a running cluster."""
