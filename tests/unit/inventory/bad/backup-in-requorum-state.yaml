# expect: 6 | backup.directory | '/var/lib/requorum' | is read, or even run
cluster: prod
etcd:
  hosts:
    a.example.com: {address: 192.0.2.1}
backup: {directory: /var/lib/requorum}
