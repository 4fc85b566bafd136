# expect: 6 | etcd.hosts[b.example.com].address | '0.0.0.0' | SSH should connect to
cluster: prod
etcd:
  hosts:
    a.example.com: {address: 192.0.2.1}
    b.example.com: {address: 0.0.0.0}
