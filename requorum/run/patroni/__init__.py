"""Decide what a recovery does with Patroni's keys, and whether Patroni can elect a leader afterwards."""
