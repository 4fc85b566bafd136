# expect: 3 | ssh.identiy_file | 'identiy_file' | 'identity_file'
# expect: 3 | ssh.Prot | 'Prot' | 'port'
ssh: {identiy_file: x, Prot: 22}
cluster: prod
etcd:
  hosts:
    a.example.com: {address: 192.0.2.1}
    b.example.com: {address: 192.0.2.2}
    c.example.com: {address: 192.0.2.3}
