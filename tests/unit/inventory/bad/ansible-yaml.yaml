# expect: 1 | inventory | an Ansible inventory | ansible_inventory
all:
  children:
    etcd:
      hosts:
        etcd-0.example.com:
