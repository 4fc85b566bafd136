"""A manifest of etcd in the form that kubeadm writes."""

from requorum.etcd.config.manifest import ManifestSource
from requorum.etcd.config.model import EtcdConfig
from requorum.hosts.launchers.containers.pod_profile import KUBEADM

HOME = KUBEADM.manifest
IMAGE = "registry.example.com/etcd:3.5.16-0"
MANIFEST = f"""\
apiVersion: v1
kind: Pod
metadata:
  annotations:
    kubeadm.kubernetes.io/etcd.advertise-client-urls: https://192.0.2.10:2379
  labels:
    component: etcd
    tier: control-plane
  name: etcd
  namespace: kube-system
spec:
  containers:
  - command:
    - etcd
    - --advertise-client-urls=https://192.0.2.10:2379
    - --cert-file=/etc/kubernetes/pki/etcd/server.crt
    - --client-cert-auth=true
    - --data-dir=/var/lib/etcd
    - --initial-advertise-peer-urls=https://192.0.2.10:2380
    - --initial-cluster=cp-0=https://192.0.2.10:2380
    - --key-file=/etc/kubernetes/pki/etcd/server.key
    - --listen-client-urls=https://127.0.0.1:2379,https://192.0.2.10:2379
    - --listen-peer-urls=https://192.0.2.10:2380
    - --name=cp-0
    - --trusted-ca-file=/etc/kubernetes/pki/etcd/ca.crt
    image: {IMAGE}
    livenessProbe:
      failureThreshold: 8
      httpGet:
        path: /livez
        port: 2381
    name: etcd
    startupProbe:
      failureThreshold: 24
      httpGet:
        path: /readyz
        port: 2381
      initialDelaySeconds: 10
      periodSeconds: 10
    volumeMounts:
    - mountPath: /var/lib/etcd
      name: etcd-data
    - mountPath: /etc/kubernetes/pki/etcd
      name: etcd-certs
  hostNetwork: true
  volumes:
  - hostPath:
      path: /etc/kubernetes/pki/etcd
    name: etcd-certs
  - hostPath:
      path: /var/lib/etcd
    name: etcd-data
status: {{}}
"""


def parsed(text: str = MANIFEST) -> EtcdConfig:
    return ManifestSource(HOME).parse({HOME: text})


def with_arguments(*lines: str) -> str:
    """Return the manifest with these lines after the last argument."""
    return MANIFEST.replace("    image:", "".join(f"    {line}\n" for line in lines) + "    image:")
