# expect: 6 | backup.directory | '/etc/etcd/old' | the directory that it copies
cluster: prod
etcd:
  hosts:
    a.example.com: {address: 192.0.2.1}
backup: {directory: /etc/etcd/old}
