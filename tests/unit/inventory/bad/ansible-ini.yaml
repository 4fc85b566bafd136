# expect: 1 | inventory | an Ansible inventory | requorum init --from-ansible

[OSEv3:children]
masters
etcd
