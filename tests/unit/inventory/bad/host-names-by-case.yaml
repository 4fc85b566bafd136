# expect: 6 | etcd.hosts[A.example.com] | 'a.example.com' in line 5: names are case-insensitive | its own name
cluster: prod
etcd:
  hosts:
    a.example.com: {address: 192.0.2.1}
    A.example.com: {address: 192.0.2.2}
