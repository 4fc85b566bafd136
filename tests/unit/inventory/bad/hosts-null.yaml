# expect: 4 | etcd.hosts | no host | name: {address
cluster: prod
etcd:
  hosts:
