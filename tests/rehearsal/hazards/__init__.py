"""States that look like an ordinary loss of quorum, or hide one."""
