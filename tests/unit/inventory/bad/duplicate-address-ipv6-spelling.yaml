# expect: 7 | etcd.hosts[c] | also used by 'b' | correct one
cluster: prod
etcd:
  hosts:
    a.example.com: {address: 192.0.2.1}
    b: {address: '2001:db8::1'}
    c: {address: '2001:DB8:0::1'}
