# expect: 3 | etcd.hosts | no such field | name: {address
cluster: prod
etcd:
