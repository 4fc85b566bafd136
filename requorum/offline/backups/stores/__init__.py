"""The places that hold backups: one interface, and one module for each kind."""
