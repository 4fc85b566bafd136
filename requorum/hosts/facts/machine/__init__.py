"""The machine under a member: its service, processes and disks."""
