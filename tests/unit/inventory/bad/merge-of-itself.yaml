# expect: 6 | inventory | inside its own anchor | write the fields out
cluster: prod
etcd:
  hosts:
    a.example.com: {address: 192.0.2.1}
    b.example.com: &b {<<: *b, address: 192.0.2.2}
