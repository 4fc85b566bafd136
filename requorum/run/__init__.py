"""What a run has on every deployment: a verdict, a loss, changes and their executor, and the shared part of each procedure."""
