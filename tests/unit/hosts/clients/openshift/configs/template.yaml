etcdClientInfo:
  ca: master.etcd-ca.crt
  urls:
    # first itself
    - https://master-0.example.com:2379
    - https://master-1.example.com:2379   # rack 2
    # the last one
    - https://master-2.example.com:2379
etcdStorageConfig: {}
