"""The machine under a member: its processes, directories and programs."""
