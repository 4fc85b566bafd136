"""Read hosts and their connection settings from an Ansible inventory, by Ansible's rules but without running it."""
