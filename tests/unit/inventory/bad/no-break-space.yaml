# expect: 2 | inventory | mapping values are not allowed | U+00A0 (NO-BREAK SPACE)
cluster: prod
etcd: {hosts: {a: {}}}
