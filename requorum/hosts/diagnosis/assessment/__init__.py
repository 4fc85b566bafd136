"""Decide whose data is kept, and what each host has compared with it. `verdict.diagnose` tells the order of the steps."""
