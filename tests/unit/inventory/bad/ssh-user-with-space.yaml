# expect: 2 | ssh.user | 'ro ot' | login name
ssh: {user: ro ot}
cluster: prod
etcd:
  hosts:
    a.example.com: {address: 192.0.2.1}
