# expect: 1 | inventory | an Ansible inventory | copy inventories/static-pod.yaml

[OSEv3:children]
masters
etcd
