"""What hosts add to the pytest plugin: the hosts of each step, the changes before the steps, and helpers for steps."""
