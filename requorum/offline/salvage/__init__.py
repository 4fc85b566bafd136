"""Make the best snapshot from local copies of etcd's files. Nothing here knows a run or an inventory."""
