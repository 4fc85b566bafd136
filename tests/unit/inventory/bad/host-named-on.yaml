# expect: 6 | etcd.hosts | the boolean on | "on":
cluster: prod
etcd:
  hosts:
    a.example.com: {address: 192.0.2.1}
    on: {address: 192.0.2.2}
