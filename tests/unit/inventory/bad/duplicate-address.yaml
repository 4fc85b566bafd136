# expect: 6 | etcd.hosts[b.example.com] | also used by 'a.example.com' in line 5 | correct one
cluster: prod
etcd:
  hosts:
    a.example.com: {address: 192.0.2.1}
    b.example.com: {address: 192.0.2.1}
