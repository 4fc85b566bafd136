# expect: 2 | ssh.identity_file | '~nobody-of-this-name/key' | full path
ssh: {identity_file: ~nobody-of-this-name/key}
cluster: prod
etcd:
  hosts:
    a.example.com: {address: 192.0.2.1}
    b.example.com: {address: 192.0.2.2}
    c.example.com: {address: 192.0.2.3}
