# expect: 6 | backup.directory | '/usr' | may read, run or remove
cluster: prod
etcd:
  hosts:
    a.example.com: {address: 192.0.2.1}
backup: {directory: /usr}
