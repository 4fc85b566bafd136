# expect: 6 | etcd.hosts[a.example.com.] | 'a.example.com.' | remove the trailing dot
cluster: prod
etcd:
  hosts:
    a.example.com: {address: 192.0.2.1}
    a.example.com.: {address: 192.0.2.2}
