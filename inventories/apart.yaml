# etcd on dedicated hosts, with separate OpenShift 3 masters and Flannel nodes as its clients.
#
# The recovery also updates the clients. master-config.yaml on each master first lists the remaining members, and later
# all of them again. The API and the controllers are restarted one master at a time. On hosts that have
# /etc/sysconfig/flanneld, Flannel's endpoints are updated too.
# external.yaml explains the other fields.
cluster: prod
ssh: {user: root}

etcd:
  hosts:
    etcd-0.example.com: {address: 192.0.2.8}
    etcd-1.example.com: {address: 192.0.2.12}
    etcd-2.example.com: {address: 192.0.2.13}

# List every master. These run no etcd member, so they are never fenced, joined or chosen as the survivor. An unreachable
# master does not block the recovery: repeat the command when it is back. For a master that also runs etcd, write {}
# (see colocated.yaml).
masters:
  hosts:
    master-0.example.com: {address: 192.0.2.20}
    master-1.example.com: {address: 192.0.2.21}

# Hosts that run Flannel but neither etcd nor a master. Omit this section if there are none. The hosts above are always
# checked for Flannel.
nodes:
  hosts:
    node-0.example.com: {address: 192.0.2.30}
    node-1.example.com: {address: 192.0.2.31, ssh: {user: ops, sudo: true}}

backup: {directory: /backup, fetch: true}
confirm: true
