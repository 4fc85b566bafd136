# expect: 8 | backup.directory | '/backup/../etc' | /backup
cluster: prod
etcd:
  hosts:
    a.example.com: {address: 192.0.2.1}
    b.example.com: {address: 192.0.2.2}
    c.example.com: {address: 192.0.2.3}
backup: {directory: /backup/../etc}
