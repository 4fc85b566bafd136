# expect: 3 | inventory | in line 4 | close the `{` in column 6
cluster: prod
ssh: {user: root, port: 22
etcd:
  hosts:
    a.example.com: {address: 192.0.2.1}
