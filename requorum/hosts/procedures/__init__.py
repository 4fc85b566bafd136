"""What a run can do to a cluster: recover it, restore it, repair it, or roll one of these back."""
