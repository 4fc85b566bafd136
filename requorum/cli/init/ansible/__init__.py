"""Read hosts and their connection settings from an Ansible inventory, with or without Ansible installed."""
