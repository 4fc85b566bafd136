# etcd in a container run by etcd_container.service (docker run --env-file=/etc/etcd/etcd.conf).
#
# Requorum detects the container. It then sets --force-new-cluster temporarily in etcd.conf, which must not contain
# quotes.
# external.yaml explains the other fields.
cluster: prod
ssh: {user: root}

etcd:
  # runtime: container         # refuse to run if another runtime is found; the default is auto
  hosts:
    etcd-0.example.com: {address: 192.0.2.10}
    etcd-1.example.com: {address: 192.0.2.11}
    etcd-2.example.com: {address: 192.0.2.12}

backup: {directory: /backup, fetch: true}
confirm: true
