# etcd as a systemd service on OpenShift masters up to 3.9, with SSH as root. For 3.10 and 3.11 see static-pod.yaml.
#
# The recovery also updates the masters. In /etc/origin/master/master-config.yaml, etcdClientInfo.urls (and etcd-servers,
# if set) first lists the remaining members, and later all of them again. The API and the controllers are restarted one
# master at a time, and each API is verified with a write.
# external.yaml explains the other fields.
cluster: prod
ssh: {user: root}

etcd:
  hosts:
    master-0.example.com: {address: 192.0.2.20}
    master-1.example.com: {address: 192.0.2.21}
    master-2.example.com: {address: 192.0.2.22}

# List every master. One that also runs etcd uses the address and SSH settings above, so {} is enough.
# For masters on separate hosts see apart.yaml.
masters:
  hosts:
    master-0.example.com: {}
    master-1.example.com: {}
    master-2.example.com: {}

backup: {directory: /backup, fetch: true}
confirm: true
