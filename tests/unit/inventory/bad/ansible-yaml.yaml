# expect: 1 | inventory | an Ansible inventory | requorum init --from-ansible
all:
  children:
    etcd:
      hosts:
        etcd-0.example.com:
