# expect: 2 | ssh.sudo | another value | --ask-become-pass
ssh: {sudo: ask}
cluster: prod
etcd:
  hosts:
    a.example.com: {address: 192.0.2.1}
    b.example.com: {address: 192.0.2.2}
    c.example.com: {address: 192.0.2.3}
