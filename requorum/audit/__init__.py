"""The journal of a run, and the reports that are built from it."""
