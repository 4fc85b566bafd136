"""The lab's Kubernetes, as far as it needs no running host."""

import hashlib
import io
import json
import tarfile
import time
from dataclasses import replace
from pathlib import Path

import pytest
import yaml

from lab import (
    Lab,
    LabError,
    Spec,
    api_writer,
    copies,
    inotify,
    inventory,
    kubeadm,
    kubernetes_programs,
    network,
    prebuilt,
    requirements,
)
from lab.state import WHOLE, Record

TAGS = {"etcd": "3.5.16-0", "kube-apiserver": "v1.34.3"}
STACKED = Record(Spec(topology="kubeadm"), 101, "/rootfs-trixie-0123")


@pytest.fixture(autouse=True)
def _state_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("REQUORUM_LAB_STATE", str(tmp_path))


@pytest.mark.parametrize(
    ("spec", "message"),
    [
        (Spec(topology="kubeadm", kubernetes="1.20"), "must be one of 1.29, 1.34"),
        (Spec(kubernetes="1.34"), "requires topology 'kubeadm', or 'external' with masters"),
        (Spec(topology="static-pod", kubernetes="1.34"), "requires topology 'kubeadm'"),
        (Spec(topology="kubeadm", release="bullseye"), "Kubernetes requires trixie"),
        (Spec(topology="kubeadm", etcd="3.2"), "requires etcd 3.5 or later"),
        (Spec(topology="kubeadm", flannel=True), "only without Kubernetes"),
        (Spec(topology="kubeadm", ssh_port=6443), "Kubernetes uses this port"),
        (Spec(topology="kubeadm", data_dir="/srv/etcd"), "require /var/lib/etcd"),
    ],
)
def test_an_impossible_cluster_is_refused(spec: Spec, message: str) -> None:
    with pytest.raises(LabError, match=message):
        spec.validate()


def test_the_inventory_of_stacked_etcd_has_only_hosts() -> None:
    STACKED.spec.validate()
    written = yaml.safe_load(inventory.text(STACKED))
    assert written["etcd"] == {"hosts": {f"cp-{n}.example.com": {"address": f"10.213.101.1{n}"} for n in range(3)}}
    assert "masters" not in written


@pytest.mark.parametrize(("layout", "scheme", "files"), [("kubespray", "https", 3), ("debian", "http", 0)])
def test_external_etcd_is_listed_for_the_api_servers(layout: str, scheme: str, files: int) -> None:
    record = Record(Spec(masters=2, kubernetes="1.34", layout=layout), 7, "/")
    record.spec.validate()
    assert ([host.short for host in record.control_planes], record.masters) == (["master-0", "master-1"], ())
    external = kubeadm.init_config(record, TAGS, "token", "key")[1]["etcd"]["external"]
    assert external.pop("endpoints") == [f"{scheme}://10.213.7.1{n}:2379" for n in range(3)]
    assert len(external) == files


@pytest.mark.parametrize(("version", "api"), [("1.29", "v1beta3"), ("1.34", "v1beta4")])
def test_each_version_gets_the_configuration_that_its_kubeadm_reads(version: str, api: str) -> None:
    record = Record(Spec(topology="kubeadm", kubernetes=version), 7, "/")
    documents = kubeadm.init_config(record, TAGS, "t", "k") + kubeadm.join_config(record, record.hosts[1], "t", "k")
    assert {document["apiVersion"] for document in documents} == {f"kubeadm.k8s.io/{api}"}


def test_the_longest_cable_name_is_not_shortened_by_nspawn() -> None:
    record = Record(Spec(members=7, masters=5, kubernetes="1.34"), 254, "/")
    assert network.cable(record, record.control_planes[-1]) == "vb-rqlab254p11"
    assert network.machine_name(record, record.control_planes[-1]) == "rqlab254p11"


def test_an_image_has_the_files_behind_links_and_the_digest_of_its_layer(tmp_path: Path) -> None:
    (tmp_path / "program").write_text("content")
    (tmp_path / "link").symlink_to("program")
    kubernetes_programs.write_image(tmp_path / "image.tar", "example/one:1", {"bin/one": tmp_path / "link"}, ["one"])
    with tarfile.open(tmp_path / "image.tar") as archive:
        manifest, config, layer = (archive.extractfile(member).read() for member in archive)
    assert json.loads(manifest)[0]["RepoTags"] == ["example/one:1"]
    assert json.loads(config)["rootfs"]["diff_ids"] == [f"sha256:{hashlib.sha256(layer).hexdigest()}"]
    with tarfile.open(fileobj=io.BytesIO(layer)) as files:
        assert files.extractfile("bin/one").read() == b"content"


def test_a_copy_of_an_image_store_shares_layers_but_not_databases(tmp_path: Path) -> None:
    source, target = tmp_path / "source", tmp_path / "target"
    for path in (source / "plugin/meta.db", source / "plugin/snapshots/1/etcd", target / "stale"):
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text("saved")
    copies.image_store(source, target)
    (target / "plugin/meta.db").write_text("changed")
    assert (source / "plugin/meta.db").read_text() == "saved"
    assert (target / "plugin/snapshots/1/etcd").samefile(source / "plugin/snapshots/1/etcd")
    assert not (target / "stale").exists()


def _keep(record: Record) -> None:
    for path in (record.saved_state(WHOLE) / "state.json", record.directory / "secrets/client.key"):
        path.parent.mkdir(parents=True)
        path.write_text("built")
    prebuilt.keep(record)


def test_a_built_cluster_is_reused_only_for_the_same_shape_and_network() -> None:
    _keep(STACKED)
    other = replace(STACKED, spec=replace(STACKED.spec, name="other"))
    assert not prebuilt.adopt(replace(other, network=102))
    assert not prebuilt.adopt(replace(other, spec=replace(other.spec, members=5)))
    assert prebuilt.adopt(other)
    assert (other.saved_state(WHOLE) / "state.json").read_text() == "built"
    assert (other.directory / "secrets/client.key").read_text() == "built"


@pytest.mark.parametrize("days", [31, -1])
def test_a_cluster_is_not_reused_if_its_certificates_may_be_invalid(days: int, monkeypatch: pytest.MonkeyPatch) -> None:
    _keep(STACKED)
    then = time.time() + days * 24 * 3600
    monkeypatch.setattr(prebuilt.time, "time", lambda: then)
    assert not prebuilt.adopt(replace(STACKED, spec=replace(STACKED.spec, name="other")))


def test_without_micromamba_nothing_is_built(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(requirements, "require", lambda: None)
    monkeypatch.setattr(inotify, "require", lambda hosts: None)
    monkeypatch.setattr(requirements.platform, "machine", lambda: "x86_64")
    monkeypatch.setattr(requirements.shutil, "which", lambda program: None)
    with pytest.raises(LabError, match="micromamba is not installed here; nothing was built"):
        Lab.up(Spec(topology="kubeadm"))
    assert [path.name for path in tmp_path.rglob("*")] == ["labs"]


def test_a_lost_or_changed_object_is_reported() -> None:
    acknowledged = {"kept": ("a", 5), "lost": ("b", 6), "rewritten": ("c", 7)}
    found = api_writer.missing(acknowledged, {"kept": ("a", 5), "rewritten": ("c", 9), "unacknowledged": ("d", 8)})
    assert [line.partition(":")[0] for line in found] == ["lost", "rewritten"]
