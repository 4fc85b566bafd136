# Like external.yaml, for sites where root cannot log in: a user with sudo, another port, and per-host settings.
# external.yaml explains the other fields.

cluster: staging-eu.1

ssh:
  user: ops
  port: 2222
  # Every command runs through sudo, so `Defaults requiretty` must be off. If sudo needs a password, use --ask-become-pass.
  sudo: true
  # identity_file: keys/ops_ed25519         # relative to this file

etcd:
  hosts:
    etcd-0.staging.example.com:
      address: 198.51.100.10
    etcd-1.staging.example.com:
      address: 198.51.100.11
      # These settings apply to this host only. The others come from `ssh:` above.
      ssh: {port: 22}
    etcd-2.staging.example.com:
      address: 2001:db8::12                 # IPv6: without brackets
      ssh:
        user: root
        sudo: false

    # Without an address, the name must resolve on the control node or be defined in your ssh_config.
    etcd-3.staging.example.com: {}

    etcd-4.staging.example.com:
      address: 198.51.100.14
      lost: true                            # permanently gone; do not wait for it

  # The hosts to add back. etcd-4 is left out for now.
  rejoin:
    - etcd-1.staging.example.com
    - etcd-2.staging.example.com
    - etcd-3.staging.example.com

  # If you name the survivor, Requorum reports what it lacks compared with the most up-to-date member.
  # The survivor must not be in `rejoin` or be declared lost.
  survivor: etcd-0.staging.example.com

backup:
  directory: /srv/backup/etcd
  fetch: false                              # do not copy backups to the control node
