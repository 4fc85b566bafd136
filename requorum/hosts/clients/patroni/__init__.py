"""Read and remove Patroni's keys on hosts. `run.patroni` has the rules."""
