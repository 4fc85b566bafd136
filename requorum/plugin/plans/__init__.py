"""Write a plan, and hold a recovery to an approved one."""
