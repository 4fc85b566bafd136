# expect: 8 | etcd.survivor | 'd.example.com', which is not | etcd.hosts: 'a.example.com', 'b.example.com'
cluster: prod
etcd:
  hosts:
    a.example.com: {address: 192.0.2.1}
    b.example.com: {address: 192.0.2.2}
    c.example.com: {address: 192.0.2.3}
  survivor: d.example.com
