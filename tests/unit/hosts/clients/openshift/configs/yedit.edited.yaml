etcdClientInfo:
  urls:
  - https://master-0.example.com:2379
  - https://master-3.example.com:2379
kind: MasterConfig
