# expect: 7 | cluster | no such field | cluster: prod
# expect: 7 | clustr | 'clustr' | 'cluster'
# expect: 8 | ssh.port | 99999 | decimal
# expect: 11 | etcd.hosts[a.example.com].lost | 'maybe' | true
# expect: 12 | etcd.survivor | 'z' | etcd.hosts
# expect: 13 | confirm | the number 2 | true
clustr: prod
ssh: {port: 99999}
etcd:
  hosts:
    a.example.com: {lost: maybe}
  survivor: z
confirm: 2
