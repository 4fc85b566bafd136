# expect: 6 | backup.directory | '/var/lib/requorum' | may read, run or remove
cluster: prod
etcd:
  hosts:
    a.example.com: {address: 192.0.2.1}
backup: {directory: /var/lib/requorum}
