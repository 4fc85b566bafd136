"""Read a start script without running it, and judge whether it may remove data or change the member list."""
