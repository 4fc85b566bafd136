# expect: 1 | inventory | one of Ansible | ansible_inventory
all:
  children:
    etcd:
      hosts:
        etcd-0.example.com:
