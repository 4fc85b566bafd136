"""Name the likely situation from the messages of etcd and its clients alone, for `requorum explain`."""
