"""Deploy etcd in a namespace."""

from collections.abc import Callable
from dataclasses import replace

from lab import pki
from lab.shell import run
from lab.statefulset import bitnami, images, manifests, past, plain
from lab.statefulset.etcd import Etcd
from lab.statefulset.manifests import Manifest
from lab.statefulset.namespace import Namespace, document
from lab.statefulset.options import PASSWORD, Options


def deploy(namespace: Namespace, options: Options, edit: Callable[[Manifest], object] | None = None) -> Etcd:
    """Create the StatefulSet `etcd`, and wait until it is whole. `edit` may change the manifest first.

    Raises:
        LabError: Kubernetes rejected an object, or the cluster did not become whole.
    """
    image = images.provide(namespace.lab, options.flavour)
    if options.flavour == "plain":
        manifest = plain.render(options, image)
    else:
        manifest = bitnami.render(options, image, namespace.name)
        _add_secret(namespace, bitnami.JWT_KEY, run(["openssl", "genrsa", "2048"]).stdout)
    if options.past:
        past.add_settings(manifest)
        past.add_other_etcd(namespace)
    if edit:
        edit(manifest)
    if options.password:
        _add_secret(namespace, manifests.ROOT_KEY, PASSWORD)
    if options.tls:
        add_certificates(namespace, options)
    _pin_claims(namespace, manifest, options.nodes)

    # Under OrderedReady, the first pod would wait for a quorum forever. The policy is immutable, so a second
    # StatefulSet adopts the running pods.
    parallel = manifest.statefulset | {"spec": manifest.spec | {"podManagementPolicy": "Parallel"}}
    namespace.add(*manifest.others, parallel)
    if options.password and options.flavour == "plain":
        _enable_authentication(Etcd(namespace, replace(options, password=False, past=False)))
    etcd = Etcd(namespace, options)
    etcd.wait_whole()
    if manifest.statefulset != parallel:
        namespace.admin("delete", "statefulset", "etcd", "--cascade=orphan")
        namespace.add(manifest.statefulset)
        namespace.admin("rollout", "status", "statefulset/etcd")
    if options.past:
        past.build(etcd)
    return etcd


def add_certificates(namespace: Namespace, options: Options) -> None:
    """Create the members' Secret and the lab's client certificate. The members' certificate does not name localhost."""
    directory = namespace.directory
    pki.make_ca(directory / "ca", is_intermediate=options.past)
    names = f"DNS:*.{options.layout.service},DNS:*.{options.domain(namespace.name)}"
    pki.make_certificate(directory / "ca", directory / "member", 1, "etcd", names, "serverAuth,clientAuth")
    # With authentication, etcd's JSON gateway rejects a client certificate that has a common name.
    pki.make_certificate(directory / "ca", directory / "client", 2, "", "", "clientAuth")
    sources = {"cert.pem": "member.crt", "key.pem": "member.key"}
    files = {name: (directory / source).read_text(encoding="ascii") for name, source in sources.items()}
    files["ca.crt"] = pki.bundle_of(directory / "ca").decode("ascii")
    namespace.add(document("v1", "Secret", manifests.TLS_SECRET, stringData=files))


def _add_secret(namespace: Namespace, reference: dict[str, str], value: str) -> None:
    namespace.add(document("v1", "Secret", reference["name"], stringData={reference["key"]: value}))


def _pin_claims(namespace: Namespace, manifest: Manifest, nodes: tuple[str, ...]) -> None:
    """Create each member's claim on its node. The pod follows its volume."""
    for member, node in enumerate(nodes):
        metadata = {
            "name": f"data-etcd-{member}",
            "labels": manifest.spec["selector"]["matchLabels"],
            "annotations": {"volume.kubernetes.io/selected-node": namespace.lab.host(node).name},
        }
        namespace.add(manifest.spec["volumeClaimTemplates"][0] | {"metadata": metadata})


def _enable_authentication(etcd: Etcd) -> None:
    etcd.wait_whole()
    etcd.etcdctl(0, "user", "add", f"root:{PASSWORD}")
    etcd.etcdctl(0, "user", "grant-role", "root", "root")
    etcd.etcdctl(0, "auth", "enable")
