"""The step API: phases, assertions, waits and the failure block."""
