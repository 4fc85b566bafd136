# expect: 6 | etcd.hosts[b example] | 'b example' | without spaces
cluster: prod
etcd:
  hosts:
    a.example.com: {address: 192.0.2.1}
    "b example": {address: 192.0.2.2}
