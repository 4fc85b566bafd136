# expect: 6 | inventory | at the end | close the `{` in column 20
cluster: prod
etcd:
  hosts:
    a.example.com: {address: 192.0.2.1}
    b.example.com: {
