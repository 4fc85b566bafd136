"""A StatefulSet that starts etcd directly with flags, in an image without a shell."""

from lab.settings import flags
from lab.statefulset import manifests
from lab.statefulset.manifests import Manifest
from lab.statefulset.options import PLAIN, Options

_USER = 1000


def render(options: Options, image: str) -> Manifest:
    """Return the manifest. Its pods are Ready only while they have quorum."""
    manifest = Manifest(options, image, {"app": "etcd"}, _USER)
    manifest.pod["securityContext"] |= manifests.run_as(_USER)
    manifest.set_env(POD={"fieldRef": {"fieldPath": "metadata.name"}})
    settings = manifests.member_settings(options, "$(POD)", PLAIN.service) | {
        "data-dir": PLAIN.mount,
        "wal-dir": f"{PLAIN.mount}/{PLAIN.wal}",
        "listen-metrics-urls": "http://0.0.0.0:2381",
        "initial-cluster-state": "new",
    }
    if options.tls:
        manifest.mount_secret("tls", manifests.TLS_SECRET, PLAIN.certificates)
        settings |= manifests.tls_settings(PLAIN.certificates, PLAIN.certificates)
    if options.password:
        manifest.set_env(ETCD_ROOT_PASSWORD={"secretKeyRef": manifests.ROOT_KEY})
    manifest.container |= {
        "imagePullPolicy": "Never",
        "command": ["etcd", *flags(settings)],
        "readinessProbe": {"httpGet": {"path": "/readyz", "port": 2381}, "periodSeconds": 2},
    }
    return manifest
