etcdClientInfo:
  urls:
  - https://master-0.example.com:2379
  - https://master-1.example.com:2379
kubernetesMasterConfig:
  apiServerArguments:
    etcd-servers:
    - "https://master-0.example.com:2379,https://master-1.example.com:2379"
    runtime-config: [a]
