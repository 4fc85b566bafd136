# expect: 8 | inventory | expected ',' or ']' | close the `[` in column 11
cluster: prod
etcd:
  hosts:
    a.example.com: {address: 192.0.2.1}
    b.example.com: {address: 192.0.2.2}
    c.example.com: {address: 192.0.2.3}
  rejoin: [a.example.com
