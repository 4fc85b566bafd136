"""Find out before an outage whether a host has what a recovery will need."""
