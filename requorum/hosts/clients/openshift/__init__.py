"""OpenShift 3 masters: master-config.yaml, the API server and the controllers."""
