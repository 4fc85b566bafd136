etcdClientInfo:
  ca: master.etcd-ca.crt
  urls:
    # first itself
    - https://master-0.example.com:2379
    # the last one
    - https://master-2.example.com:2379
    - https://master-3.example.com:2379
etcdStorageConfig: {}
