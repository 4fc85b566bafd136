# expect: 11 | masters.hosts[a.example.com] | '192.0.2.9' | use the address in etcd.hosts
# expect: 12 | masters.hosts[b.example.com] | separate SSH settings | line 7
cluster: prod
etcd:
  hosts:
    a.example.com: {address: 192.0.2.1}
    b.example.com: {address: 192.0.2.2}
    c.example.com: {address: 192.0.2.3}
masters:
  hosts:
    a.example.com: {address: 192.0.2.9}
    b.example.com: {ssh: {user: ops}}
    c.example.com: {}
