"""States that look like an ordinary loss of quorum but must not be treated as one."""
