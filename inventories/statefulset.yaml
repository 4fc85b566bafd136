# etcd in a Kubernetes StatefulSet, reached through kubectl (docs/guides/statefulset.md).
#
# `requorum init --statefulset shop/etcd` writes such a file. Requorum finds the pods and their claims.
cluster: prod

statefulset:
  context: prod-eu                  # kubectl's current context is never used.
  server: https://192.0.2.10:6443   # Requorum refuses if the context leads elsewhere.
  namespace: shop
  name: etcd
  # Only if etcd's image has no shell:
  # tools_image: busybox:musl
  # Only for settings that the pod template does not show:
  # settings: {name: $HOSTNAME, data-dir: /data}

# Only if the pods do not have root's password:
# etcd:
#   auth: {user: root, password_env: ETCD_ROOT_PASSWORD}
