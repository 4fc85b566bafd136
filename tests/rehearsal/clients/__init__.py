"""What uses etcd or lists its members: OpenShift, Flannel, Patroni and Ansible."""
