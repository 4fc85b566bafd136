# expect: 3 | statefullset | the unknown field 'statefullset' | did you mean 'statefulset'?
cluster: prod
statefullset: {namespace: db, name: etcd}
