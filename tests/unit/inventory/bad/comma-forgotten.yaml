# expect: 5 | inventory | but got ':' | the missing comma
cluster: prod
etcd:
  hosts:
    a.example.com: {address: 192.0.2.1 lost: true}
