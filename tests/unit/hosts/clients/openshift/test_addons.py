"""Finding the add-ons that list etcd endpoints, with a fake etcdctl."""

import json
from pathlib import Path

import pytest

from requorum.hosts.clients.openshift.addons import ADDONS, AddonEndpoints, command, parse
from tests.unit.local_shell import LocalShell, stand_in

CATALOG, CALICO, NUAGE = ADDONS
ETCDCTL = r"""
args=" $* "
key=${args##*get }; key=${key%% *}
case $key in
  /kubernetes.io/daemonsets/kube-service-catalog/apiserver) object='--etcd-servers\n\x12\x34[https://etcd-0.example.com:2379,https://[fd00::11]:2379]\x1a';;
  /kubernetes.io/configmaps/kube-system/calico-config) object='k8s:enc:aescbc:v1:\xff\x00';;
  /kubernetes.io/masterleases/) echo "${key}10.0.0.10"; echo; echo "${key}10.0.0.99"; echo; exit;;
  *) exit 0;;
esac
case $args in *--keys-only*) echo "$key"; echo;; *) printf -- "$object";; esac
"""


def test_urls_are_found_in_stored_objects(tmp_path: Path) -> None:
    shell = LocalShell(stand_in(tmp_path / "bin", "etcdctl", ETCDCTL))
    result = shell.run(command("kubernetes.io"), seconds=10)
    assert (result.exit, result.stderr) == (0, "")
    urls = ("https://etcd-0.example.com:2379", "https://[fd00::11]:2379")
    assert parse(result.stdout) == AddonEndpoints({CATALOG: urls, CALICO: ()}, ("10.0.0.10", "10.0.0.99"))


@pytest.mark.parametrize("length", [b"\xfb\x0a", b"\x8a\x7b"], ids=["a newline in it", "a brace in it"])
@pytest.mark.parametrize("kept", ["protobuf", "JSON"])
def test_last_applied_annotation_is_ignored(tmp_path: Path, kept: str, length: bytes) -> None:
    """`oc edit` does not update the annotation of `oc apply`, so only the object itself counts."""
    old = (
        json.dumps({"data": {"etcd_endpoints": "https://gone:2379", "conf": 'a "word"\n{"b": "\\\\"}\n' * 9999}}) + "\n"
    )
    key, data = "kubectl.kubernetes.io/last-applied-configuration", {"etcd_endpoints": "https://here:2379"}
    stored = json.dumps({"metadata": {"annotations": {key: old}}, "data": data}, separators=(",", ":")).encode()
    if kept == "protobuf":
        entry = b"\x0a\x30%b\x12%b%b" % (key.encode(), length, old.encode())
        stored = (
            b"k8s\x00\x0a\x0f\x62\x00" + entry + b"z\x00\x12\x23\x0a\x0eetcd_endpoints\x12\x11https://here:2379\x1a\x00"
        )
    (tmp_path / "object").write_bytes(stored)
    there = f"case $* in *calico*keys-only*) echo key;; *calico*) cat {tmp_path}/object;; esac"
    result = LocalShell(stand_in(tmp_path / "bin", "etcdctl", there)).run(command("kubernetes.io"), seconds=10)
    assert parse(result.stdout).urls == {CALICO: ("https://here:2379",)}, result.stderr


@pytest.mark.parametrize("when", ["true", "[[ $* != *--keys-only* ]]"])
def test_unresponsive_etcd_is_an_error(tmp_path: Path, when: str) -> None:
    shell = LocalShell(stand_in(tmp_path / "bin", "etcdctl", f"{when} && {{ echo no leader >&2; exit 1; }}\necho key"))
    result = shell.run(command("kubernetes.io"), seconds=10)
    assert result.exit == 1
    assert "no leader" in result.stderr


@pytest.mark.parametrize(
    "output", ["hello\n", "url 0 https://x\n", "there 9\n", "there 0 more\n", "there x\n", "lease\n", "lease a b\n"]
)
def test_malformed_output_is_an_error(output: str) -> None:
    with pytest.raises(ValueError, match="expected URLs and leases"):
        parse(output)


def test_only_differences_are_reported() -> None:
    assert CATALOG.disagreement({"a", "b"}, {"a", "b"}) == ""
    assert CALICO.disagreement({"a", "b"}, {"a", "c"}) == (
        "Check the etcd endpoints of Calico (ConfigMap kube-system/calico-config). "
        "It lists b, which is not a member. It does not list the member on c.\n" + CALICO.remedy
    )
    assert "cannot be read from etcd.\nCorrect etcdClientConfig.urls:\noc -n kube-system edit" in NUAGE.disagreement(
        set(), {"a"}
    )
