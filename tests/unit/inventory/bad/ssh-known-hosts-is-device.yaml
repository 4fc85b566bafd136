# expect: 2 | ssh.known_hosts | not a regular file | ~/.ssh/known_hosts
ssh: {known_hosts: /dev/null}
cluster: prod
etcd:
  hosts:
    a.example.com: {address: 192.0.2.1}
    b.example.com: {address: 192.0.2.2}
    c.example.com: {address: 192.0.2.3}
