# expect: 4 | etcd.hosts | only hosts declared lost | restore
cluster: prod
etcd:
  hosts:
    a: {lost: true}
    b: {lost: yes}
