# expect: 2 | ssh.user | '-oProxyCommand=x' | login name
ssh: {user: -oProxyCommand=x}
cluster: prod
etcd:
  hosts:
    a.example.com: {address: 192.0.2.1}
    b.example.com: {address: 192.0.2.2}
    c.example.com: {address: 192.0.2.3}
