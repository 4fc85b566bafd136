"""Check before the first change that the hosts allow every later one."""
