"""The deployment on the servers of k3s and RKE2, for which Requorum diagnoses etcd and prints commands, but changes nothing."""
