"""The deployment in a Kubernetes StatefulSet, which Requorum reaches through kubectl and with a namespaced Role."""
