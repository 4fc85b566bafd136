# expect: 1 | inventory | one of Ansible | copy inventories/static-pod.yaml

[OSEv3:children]
masters
etcd
