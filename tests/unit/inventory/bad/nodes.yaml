# expect: 13 | nodes.hosts[b.example.com] | which is in etcd.hosts, line 8 | is checked for Flannel
# expect: 14 | nodes.hosts[m.example.com] | which is in masters.hosts, line 10 | is checked for Flannel
# expect: 15 | nodes.hosts[n.example.com] | '192.0.2.9', also used by 'm.example.com' in line 10 | correct one of them
# expect: 16 | nodes.hosts[o.example.com].lost | 'lost' | remove it
cluster: prod
etcd:
  hosts: {a.example.com: {address: 192.0.2.1},
    b.example.com: {address: 192.0.2.2}}
masters: {hosts: {
    m.example.com: {address: 192.0.2.9}}}
nodes:
  hosts:
    b.example.com: {address: 192.0.2.2}
    m.example.com: {}
    n.example.com: {address: 192.0.2.9}
    o.example.com: {address: 192.0.2.10, lost: true}
