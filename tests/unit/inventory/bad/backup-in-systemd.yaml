# expect: 6 | backup.directory | '/etc/systemd/system' | may read, run or remove
cluster: prod
etcd:
  hosts:
    a.example.com: {address: 192.0.2.1}
backup: {directory: /etc/systemd/system}
