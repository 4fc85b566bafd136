etcdClientInfo: {urls: [https://master-1.example.com:2379, "https://master-0.example.com:2379", https://master-2.example.com:2379]} # in brackets
