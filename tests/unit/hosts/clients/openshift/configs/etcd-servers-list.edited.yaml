kubernetesMasterConfig:
  apiServerArguments:
    etcd-servers: [https://master-0.example.com:2379,https://master-2.example.com:2379, https://master-3.example.com:2379]
etcdClientInfo:
  urls:
  - https://master-0.example.com:2379
  - https://master-3.example.com:2379
