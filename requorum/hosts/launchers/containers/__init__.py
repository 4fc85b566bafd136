"""Read the state of containers, Compose projects and static pods. `runtimes` changes them."""
