# expect: 2 | ssh.identity_file | nothing (null) | leave it out
ssh: {identity_file: ~}
cluster: prod
etcd:
  hosts:
    a.example.com: {address: 192.0.2.1}
    b.example.com: {address: 192.0.2.2}
    c.example.com: {address: 192.0.2.3}
