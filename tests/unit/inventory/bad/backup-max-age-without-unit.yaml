# expect: 6 | backup.max_age | 24 | 26h
cluster: prod
etcd:
  hosts:
    a.example.com: {address: 192.0.2.1}
backup: {to: /srv/backups, max_age: 24}
