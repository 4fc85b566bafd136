# expect: 8 | ansible_inventory | nothing at | manually afterwards
cluster: prod
etcd:
  hosts:
    a.example.com: {address: 192.0.2.1}
    b.example.com: {address: 192.0.2.2}
    c.example.com: {address: 192.0.2.3}
ansible_inventory: no/such/file
