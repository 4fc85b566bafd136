"""What the rehearsals share. No module here has tests."""
