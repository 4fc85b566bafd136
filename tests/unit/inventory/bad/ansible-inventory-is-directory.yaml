# expect: 6 | ansible_inventory | /etc, which is a directory | the file with the group [etcd]
cluster: prod
etcd:
  hosts:
    a.example.com: {address: 192.0.2.1}
ansible_inventory: /etc
