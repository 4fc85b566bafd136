"""Judge a member's certificates as etcd and its clients would: names, usages, chains and dates."""
