# expect: 6 | etcd.hosts[b.example.com].lost | the number 2 | true or false
cluster: prod
etcd:
  hosts:
    a.example.com: {address: 192.0.2.1}
    b.example.com: {address: 192.0.2.2, lost: 2}
