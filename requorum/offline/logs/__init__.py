"""Read the messages of etcd and its clients: crashes and errors for a survey, and situations for `requorum explain`."""
