"""A fake of Bitnami's chart, with the variables, paths, labels and hooks of versions 10.7.3 and 12.0.20.

It has no resource limits, affinity, ServiceAccount, NetworkPolicy or jobs, and its readiness probe starts at once.
"""

from lab.settings import variable
from lab.statefulset import manifests
from lab.statefulset.manifests import Manifest
from lab.statefulset.namespace import Document, document
from lab.statefulset.options import BITNAMI, Options

USER = 1001
HOME = "/opt/bitnami/etcd"
SCRIPTS = "/opt/bitnami/scripts/etcd"
JWT_KEY = {"name": "etcd-jwt-token", "key": "jwt-token.pem"}
"""The Secret and the key with which etcd signs its tokens."""

_SELECTOR = {f"app.kubernetes.io/{label}": "etcd" for label in ("name", "instance", "component")}
_VERSION_LABELS = {
    "bitnami-old": {"helm.sh/chart": "etcd-10.7.3", "app.kubernetes.io/version": "3.5.17"},
    "bitnami-new": {"helm.sh/chart": "etcd-12.0.20", "app.kubernetes.io/version": "3.6.4"},
}


def render(options: Options, image: str, namespace: str) -> Manifest:
    """Return the manifest of a release named `etcd`."""
    manifest = Manifest(options, image, dict(_SELECTOR), USER)
    _add_labels(manifest, options, namespace)
    _restrict(manifest)
    _add_settings(manifest, options, namespace)
    _add_authentication(manifest, options)
    _add_probes(manifest, options)
    if options.flavour == "bitnami-old":
        manifest.set_env(ETCDCTL_API="3")
        if options.members > 1:
            manifest.set_env(ETCD_INITIAL_CLUSTER_STATE="new")
            manifest.container["lifecycle"] = {"preStop": {"exec": {"command": [f"{SCRIPTS}/prestop.sh"]}}}
    # This Service carries no traffic in the lab, but it gives each pod variables such as ETCD_PORT.
    ports = manifest.others[0]["spec"]["ports"]
    manifest.others.append(document("v1", "Service", "etcd", spec={"selector": _SELECTOR, "ports": ports}))
    manifest.container["ports"] = [{"name": port["name"], "containerPort": port["port"]} for port in ports]
    return manifest


def _add_labels(manifest: Manifest, options: Options, namespace: str) -> None:
    labels = {**_SELECTOR, **_VERSION_LABELS[options.flavour], "app.kubernetes.io/managed-by": "Helm"}
    release = {"meta.helm.sh/release-name": "etcd", "meta.helm.sh/release-namespace": namespace}
    manifest.statefulset["metadata"] |= {"labels": labels, "annotations": release}
    manifest.spec["template"]["metadata"]["labels"] |= labels


def _restrict(manifest: Manifest) -> None:
    manifest.pod["securityContext"]["fsGroupChangePolicy"] = "Always"
    context = manifest.container["securityContext"]
    context |= manifests.run_as(USER)
    context |= {"runAsGroup": USER, "readOnlyRootFilesystem": True, "privileged": False}
    manifest.pod["volumes"].append({"name": "empty-dir", "emptyDir": {}})
    manifest.container["volumeMounts"][:0] = [
        {"name": "empty-dir", "mountPath": f"{HOME}/conf/", "subPath": "app-conf-dir"},
        {"name": "empty-dir", "mountPath": "/tmp", "subPath": "tmp-dir"},
    ]


def _add_settings(manifest: Manifest, options: Options, namespace: str) -> None:
    manifest.set_env(
        BITNAMI_DEBUG="false",
        MY_POD_IP={"fieldRef": {"fieldPath": "status.podIP"}},
        MY_POD_NAME={"fieldRef": {"fieldPath": "metadata.name"}},
        MY_STS_NAME="etcd",
        ETCD_ON_K8S="yes",
        ETCD_START_FROM_SNAPSHOT="no",
        ETCD_DISASTER_RECOVERY="no",
        ETCD_CLUSTER_DOMAIN=options.domain(namespace),
    )
    settings = manifests.member_settings(options, "$(MY_POD_NAME)", options.domain(namespace))
    settings["advertise-client-urls"] += f",{options.scheme}://etcd.{namespace}.svc.cluster.local:2379"
    settings["data-dir"] = f"{BITNAMI.mount}/{BITNAMI.data}"
    settings["log-level"] = "info"
    if options.members == 1 and options.flavour == "bitnami-old":
        del settings["initial-cluster"]
    else:
        settings["initial-cluster-token"] = "etcd-cluster-k8s"
    if options.tls:
        for side in ("client", "peer"):
            manifest.mount_secret(f"etcd-{side}-certs", manifests.TLS_SECRET, f"{HOME}/certs/{side}/")
        settings |= manifests.tls_settings(BITNAMI.certificates, f"{HOME}/certs/peer")
    manifest.set_env(**{variable(flag): value for flag, value in settings.items()})


def _add_authentication(manifest: Manifest, options: Options) -> None:
    manifest.mount_secret("etcd-jwt-token", JWT_KEY["name"], f"{HOME}/certs/token/")
    manifest.set_env(
        ETCD_AUTH_TOKEN=f"jwt,priv-key={HOME}/certs/token/{JWT_KEY['key']},sign-method=RS256,ttl=10m",
        ALLOW_NONE_AUTHENTICATION="no" if options.password else "yes",
    )
    if not options.password:
        return
    if options.flavour == "bitnami-old":
        manifest.set_env(ETCD_ROOT_PASSWORD={"secretKeyRef": manifests.ROOT_KEY})
        return
    sources = [{"secret": {"name": manifests.ROOT_KEY["name"]}}]
    manifest.pod["volumes"].append({"name": "etcd-secrets", "projected": {"sources": sources}})
    manifest.container["volumeMounts"].append({"name": "etcd-secrets", "mountPath": f"{HOME}/secrets"})
    manifest.set_env(ETCD_ROOT_PASSWORD_FILE=f"{HOME}/secrets/{manifests.ROOT_KEY['key']}")


def _add_probes(manifest: Manifest, options: Options) -> None:
    script = {"exec": {"command": [f"{SCRIPTS}/healthcheck.sh"]}}
    liveness: Document = {"httpGet": {"path": "/livez", "port": 2379}}
    if options.tls:  # Chart 10.7.3 keeps the HTTP probe, which has no client certificate. Its users must replace it.
        liveness = script
    patience = {"timeoutSeconds": 5, "failureThreshold": 5}
    manifest.container["readinessProbe"] = {**script, **patience, "periodSeconds": 10}
    manifest.container["livenessProbe"] = {**liveness, **patience, "periodSeconds": 30, "initialDelaySeconds": 60}
