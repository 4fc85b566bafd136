"""Ask a host what runs its member and with which settings, and ask the operator for what stays unknown."""
