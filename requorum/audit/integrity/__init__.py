"""Seal, sign and verify the evidence of a run."""
