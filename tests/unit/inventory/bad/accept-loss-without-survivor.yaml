# expect: 9 | etcd.accept_loss | no named survivor | survivor: auto
cluster: prod
etcd:
  hosts:
    a.example.com: {address: 192.0.2.1}
    b.example.com: {address: 192.0.2.2}
    c.example.com: {address: 192.0.2.3}
  survivor: auto
  accept_loss: true
