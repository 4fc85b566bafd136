"""What a team uses around a recovery: init, checks, timers, plans, site steps and the evidence."""
