# expect: 6 | etcd.hosts[a.example.com].address | '192.0.2.1\xa0' | U+00A0 (NO-BREAK SPACE)
# expect: 7 | etcd.hosts[b.example.com].address | 'b\ud800' | U+D800 (a lone surrogate)
cluster: prod
etcd:
  hosts:
    a.example.com: {address: "192.0.2.1\u00a0"}
    b.example.com: {address: "b\ud800"}
