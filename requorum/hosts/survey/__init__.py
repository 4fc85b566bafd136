"""Read the hosts and their data. Changes nothing."""
