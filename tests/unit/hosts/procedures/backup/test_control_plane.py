"""What a backup has of a kubeadm control plane, with fake hosts."""

import io
import tarfile
from dataclasses import replace
from pathlib import Path

import pytest
import yaml

from requorum.cli import cluster
from requorum.hosts.launchers.containers.pod_profile import KUBEADM
from requorum.hosts.procedures.backup import procedure
from requorum.hosts.procedures.backup.control_plane import NOT_FOUND
from requorum.hosts.procedures.restore.configuration import write_for_host
from requorum.inventory.model import PlainHost
from requorum.offline.backups import key_store
from requorum.offline.backups.plain_copy import copy_from_backup
from requorum.remote import UnreachableError
from tests.encrypted_backups import new_key
from tests.unit.builders import name
from tests.unit.hosts.procedures.backup.backup_world import FakeRemote, World
from tests.unit.hosts.procedures.backup.backup_world import world as world

pytestmark = pytest.mark.quick

AT_REST = "c2VjcmV0IGlzIHNlY3VyZQ=="
PKI = {"ca.crt", "ca.key", "front-proxy-ca.crt", "front-proxy-ca.key", "etcd-ca.crt", "etcd-ca.key"}
PKI |= {"sa.key", "sa.pub", "old-sa.pub"}
MANIFESTS = {"kube-apiserver.yaml", "kube-controller-manager.yaml"}
FLAGS = {
    "kube-apiserver": [
        "--etcd-servers=https://127.0.0.1:2379",
        "--etcd-cafile=/certs/etcd-ca.crt",
        "--client-ca-file=/certs/ca.crt",
        "--requestheader-client-ca-file=/certs/front-proxy-ca.crt",
        "--service-account-key-file=/certs/old-sa.pub",
        "--service-account-key-file=/certs/sa.pub",
        "--encryption-provider-config=/certs/at-rest.yaml",
    ],
    "kube-controller-manager": ["--cluster-signing-key-file=", "--service-account-private-key-file=/certs/sa.key"],
}


@pytest.fixture(autouse=True)
def kubernetes(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    """Give each fake host a manifest directory of its own, and make the snapshot count as one of Kubernetes."""
    run = FakeRemote.run

    def run_with_own_manifests(remote: FakeRemote, script: str, **options: object):
        if remote.name == "down":
            raise UnreachableError("down", expected="a connection", found="no route", advice="Boot it.")
        own = f"{world.root}/{remote.name}{KUBEADM.directory}"
        script = script.replace(f" {KUBEADM.directory}", f" {own}").replace(f"={KUBEADM.directory}", f"={own}")
        said = run(remote, f"etcd_client_urls=https://127.0.0.1:2379\n{script}", **options)
        return replace(said, stdout=said.stdout.replace(own, KUBEADM.directory))

    monkeypatch.setattr(FakeRemote, "run", run_with_own_manifests)
    monkeypatch.setattr(procedure, "Remote", lambda host: FakeRemote(host.name, world.root, damages=False))
    monkeypatch.setattr(key_store, "KUBERNETES_PREFIXES", (b"",))  # Every key has this one.


def install(world: World, host: str, provider: str = "aescbc", etcd_port: str = "2379") -> Path:
    """Write a control plane whose pods mount their files under another path, and return the files' directory."""
    pki, manifests = world.root / host / "pki", Path(f"{world.root}/{host}{KUBEADM.directory}")
    pki.mkdir(parents=True)
    manifests.mkdir(parents=True)
    for file_name in PKI:
        (pki / file_name).write_text(file_name)
        (pki / file_name).chmod(0o600 if file_name.endswith(".key") else 0o644)
    (pki / "at-rest.yaml").write_text(f"providers:\n- {provider}:\n    secret: {AT_REST}\n")
    for component, flags in FLAGS.items():
        container = {"command": [component, *flags], "volumeMounts": [{"name": "pki", "mountPath": "/certs"}]}
        spec = {
            "containers": [{"name": "sidecar"}, container],
            "volumes": [{"name": "pki", "hostPath": {"path": str(pki)}}],
        }
        (manifests / f"{component}.yaml").write_text(yaml.safe_dump({"spec": spec}).replace(":2379", f":{etcd_port}"))
    return pki


def add_master(host: str, monkeypatch: pytest.MonkeyPatch) -> None:
    known = cluster.load("prod.yaml")
    master = PlainHost(host, "192.0.2.9", known.etcd.hosts[0].ssh)
    monkeypatch.setattr(cluster, "load", lambda path: replace(known, masters=(master,)))


def saved(world: World, host: str, *identities: Path) -> dict[str, tuple[int, bytes]]:
    """Return the mode and content of each file that `extract --config` gives, by its base name."""
    archive, stream = world.root / "archive", io.BytesIO()
    copy_from_backup(world.backups[0], f"{host}-config.tar.gz", archive, identities)
    write_for_host(archive, stream)
    stream.seek(0)
    with tarfile.open(fileobj=stream) as tar:
        return {Path(entry.name).name: (entry.mode, tar.extractfile(entry).read()) for entry in tar if entry.isfile()}


def test_an_unencrypted_backup_has_no_key_for_encryption_at_rest(
    world: World, capsys: pytest.CaptureFixture[str]
) -> None:
    pki = install(world, name(0))
    (world.root / "etc/linked").symlink_to(pki)  # The copy of /etc/etcd follows it.
    assert world.back_up() == 0
    files, [backup] = saved(world, name(0)), world.backups
    assert files.keys() == {"etcd.conf", *PKI, *MANIFESTS}
    assert (files["ca.key"], files["ca.crt"]) == ((0o600, b"ca.key"), (0o644, b"ca.crt"))
    assert not any(AT_REST.encode() in path.read_bytes() for path in backup.directory.iterdir())
    [need] = backup.manifest.needs
    assert need.startswith(f"{name(0)}: {pki}/at-rest.yaml. The Secrets depend on it")
    assert "".join(need.split()) in "".join(capsys.readouterr().out.split())


@pytest.mark.parametrize("provider", ["aescbc", "kms"])
def test_an_encrypted_backup_has_that_key_and_names_a_kms(world: World, provider: str) -> None:
    install(world, name(0), provider)
    assert world.back_up("--encrypt-to", new_key(world.root / "key")) == 0
    files = saved(world, name(0), world.root / "key")
    assert files.keys() == {"etcd.conf", "at-rest.yaml", *PKI, *MANIFESTS}
    assert AT_REST.encode() in files["at-rest.yaml"][1]
    assert ["KMS" in need for need in world.backups[0].manifest.needs] == ([True] if provider == "kms" else [])


@pytest.mark.parametrize("is_encrypted", [False, True])
def test_every_file_that_a_manifest_names_is_saved_or_listed(world: World, is_encrypted: bool) -> None:
    pki = install(world, name(0))
    harmless = {"audit.yaml", "scheduler.yaml", "admission.yaml", "sni.crt", "sni.key"}
    secret = {"cloud.conf", "tokens.csv", "plugin.yaml", "mounted.conf"}
    for file_name in (*harmless, *secret, "audit.log"):
        (pki / file_name).write_text(file_name)
    (pki / "admission.yaml").write_text("plugins:\n- name: PodSecurity\n  path: plugin.yaml\n#  path: old.yaml\n")
    flags = [
        *("--audit-policy-file=/certs/audit.yaml", "--audit-log-path=/certs/audit.log", "--cert-dir=/certs"),
        *("--config", "/certs/scheduler.yaml", "--admission-control-config-file=/certs/admission.yaml"),
        *("--tls-sni-cert-key=/certs/sni.crt,/certs/sni.key:example.com", "--cloud-config=/certs/cloud.conf"),
        *("--token-auth-file=/certs/tokens.csv", "--oidc-ca-file=/certs/gone.crt", "--new-flag=/in/the/image"),
    ]
    mounts = [{"name": "pki", "mountPath": "/certs"}, {"name": "file", "mountPath": "/etc/mounted"}]
    spec = {
        "containers": [{"command": ["kube-scheduler", *flags], "volumeMounts": mounts}],
        "volumes": [
            {"name": "pki", "hostPath": {"path": str(pki)}},
            {"name": "file", "hostPath": {"path": str(pki / "mounted.conf")}},
        ],
    }
    Path(f"{world.root}/{name(0)}{KUBEADM.directory}/kube-scheduler.yaml").write_text(yaml.safe_dump({"spec": spec}))

    key = world.root / "key"
    assert world.back_up(*(["--encrypt-to", new_key(key)] if is_encrypted else [])) == 0
    files = saved(world, name(0), key).keys() - {"etcd.conf", "kube-scheduler.yaml", *PKI, *MANIFESTS}
    listed = {Path(need.split()[1].rstrip(".,")).name for need in world.backups[0].manifest.needs}
    secret.add("at-rest.yaml")
    assert files == (harmless | secret if is_encrypted else harmless)
    assert listed == ({"gone.crt"} if is_encrypted else {"gone.crt", *secret})


def test_an_external_ca_is_named(world: World) -> None:
    pki = install(world, name(0))
    (pki / "ca.key").unlink()
    assert world.back_up("--encrypt-to", new_key(world.root / "key")) == 0
    [need] = world.backups[0].manifest.needs
    assert f"{pki}/ca.key, which is missing or unreadable, as with an external CA" in need


def test_the_keys_of_a_control_plane_that_uses_another_etcd_are_left_alone(world: World) -> None:
    install(world, name(0), etcd_port="6666")
    assert world.back_up() == 0
    assert saved(world, name(0)).keys() == {"etcd.conf"}
    assert world.backups[0].manifest.needs == (NOT_FOUND,)


def test_with_external_etcd_the_files_come_from_the_masters(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    install(world, "master", etcd_port="6666")
    add_master("master", monkeypatch)
    assert world.back_up() == 0
    assert saved(world, "master").keys() == {"etcd.conf", *PKI, *MANIFESTS} - {"etcd-ca.key"}


def test_an_unreachable_master_is_reported(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    add_master("down", monkeypatch)
    assert world.back_up() == 0
    manifest = world.backups[0].manifest
    assert (manifest.missing, manifest.needs) == ({"down": "no route"}, (NOT_FOUND,))


def test_manifests_are_unpacked_outside_the_kubelets_directory(tmp_path: Path) -> None:
    with tarfile.open(tmp_path / "archive", "w") as tar:
        tar.addfile(tarfile.TarInfo(f"./other-files{KUBEADM.directory}/kube-apiserver.yaml"))
        tar.addfile(tarfile.TarInfo(f"./other-files{KUBEADM.parked_directory}/kube-scheduler.yaml"))
    stream = io.BytesIO()
    write_for_host(tmp_path / "archive", stream)
    stream.seek(0)
    with tarfile.open(fileobj=stream) as tar:
        assert tar.getnames() == ["etc/kubernetes/kube-apiserver.yaml", "etc/kubernetes/kube-scheduler.yaml"]
