# expect: 7 | etcd.hosts[C.example.com] | also used by 'b.example.com' in line 6 | correct one
cluster: prod
etcd:
  hosts:
    a.example.com: {address: 192.0.2.1}
    b.example.com: {address: c.example.com}
    C.example.com: {}
