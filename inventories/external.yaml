# etcd as a systemd service on dedicated hosts, with SSH as root.
#
# Copy this file and fill in your names and addresses, or let `requorum init` write one. Then run:
#
#     requorum plan    -i prod.yaml     in an outage: shows what is wrong, and changes nothing
#     requorum recover -i prod.yaml     carries out that plan, and asks first
#     requorum check   -i prod.yaml     at other times: checks the health, and changes nothing
#
# The inventory contains only what cannot be discovered. Member names, URLs, data directories, certificates and versions
# are read from the hosts. An omitted field takes its default.

# You type this name to confirm a recovery. It also names the directory under reports/.
# Letters, digits, '.', '_' and '-'.
cluster: prod

# How to log in to every host. A host can override these settings (see external-sudo.yaml).
# Anything not set here comes from your ssh_config, ssh-agent and ~/.ssh, as with ssh itself.
# Passwords do not belong here: use --ask-pass and --ask-become-pass.
ssh:
  user: root                                # default: from your ssh_config, otherwise root
  # port: 22
  # identity_file: ~/.ssh/id_ed25519        # a private key; relative paths start at this file's directory
  # known_hosts: ~/.ssh/known_hosts         # a host whose key is not listed is refused

etcd:
  # List every current, former and future member, including dead ones. Omitting a host does not declare it lost.
  hosts:
    etcd-0.example.com: {address: 192.0.2.8}      # an IP address or a name; defaults to the host's name
    etcd-1.example.com: {address: 192.0.2.12}
    etcd-2.example.com: {address: 192.0.2.13}
    # An unreachable host may still be running behind a network fault, with newer data. If you know that it is gone,
    # declare it lost, and the recovery will not wait for it. This applies to the member, not the host: if the host
    # comes back without its data, repeating the command adds it as a new member.
    #
    #   etcd-2.example.com: {address: 192.0.2.13, lost: true}
    #
    # Missing, expired and wrong certificates are issued if the CA is available. If a joining host trusts another CA,
    # its files are replaced only if you allow it. The old files are saved (docs/guides/certificates.md).
    #
    #   etcd-2.example.com: {address: 192.0.2.13, certificates: make}

  # runtime: auto              # how etcd runs: auto detects it on the hosts
  # survivor: auto             # whose data is kept: a host's name, or auto for the most up-to-date member
  # accept_loss: true          # use the named survivor even if another member has newer data, which is then lost
  # rejoin: [etcd-1.example.com, etcd-2.example.com]     # default: every other reachable host; [] for none

  # keep_tail: true            # keep the survivor's WAL entries above its commit index. The index on disk lags behind,
                               # so they may include acknowledged writes. false discards them, as plain
                               # --force-new-cluster does.

# An Ansible inventory on the control node. Its [etcd] group is kept in step with the member list.
#
#   ansible_inventory: /etc/ansible/hosts

# Directories with your own steps in DIR/runbook/ and checks in DIR/checks/, relative to this file (docs/guides/extend.md).
#
#   steps: [site]

# Where configuration and data are backed up before any change. For the room that every etcd host needs there, see
# docs/start/requirements.md#disk-space. `fetch: true` also copies one backup of the data to `backup.to`, by default
# ./backups on the control node, and verifies the copy.
backup:
  directory: /backup
  fetch: true

# Ask for the cluster's name before anything destructive. Keep this true for any cluster that is in use.
confirm: true

# Allow `recover --drill`, which stops the healthy cluster in order to rehearse its recovery.
drills: false
