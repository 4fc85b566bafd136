# expect: 8 | etcd.survivor | a list | a single value
cluster: prod
etcd:
  hosts:
    a.example.com: {address: 192.0.2.1}
    b.example.com: {address: 192.0.2.2}
    c.example.com: {address: 192.0.2.3}
  survivor: [a.example.com]
