# expect: 11 | masters.hosts[m.example.com] | '192.0.2.3', also used by 'c.example.com' in line 9 | correct one of them
# expect: 12 | masters.hosts[A.example.com] | '192.0.2.8' | use the address in etcd.hosts
# expect: 13 | masters.hosts[n.example.com].address | '192.0.2.9:22' | put the port in ssh
cluster: prod
etcd:
  hosts:
    a.example.com: {address: 192.0.2.1}
    b.example.com: {address: 192.0.2.2}
    c.example.com: {address: 192.0.2.3}
masters: {hosts: {
    m.example.com: {address: 192.0.2.3},
    A.example.com: {address: 192.0.2.8},
    n.example.com: {address: "192.0.2.9:22"}}}
