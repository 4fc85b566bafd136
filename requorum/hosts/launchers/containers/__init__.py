"""Read the state of containers, Compose projects and static pods. `hosts.runtimes` changes them."""
