"""`requorum init`: write an inventory from an Ansible inventory, from one member's member list, or as a template."""
