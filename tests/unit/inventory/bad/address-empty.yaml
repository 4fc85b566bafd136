# expect: 6 | etcd.hosts[b.example.com].address | empty text | leave it out
cluster: prod
etcd:
  hosts:
    a.example.com: {address: 192.0.2.1}
    b.example.com: {address: ''}
