# expect: 6 | etcd.hosts | the boolean no | "no":
cluster: prod
etcd:
  hosts:
    a.example.com: {address: 192.0.2.1}
    no: {address: 192.0.2.2}
