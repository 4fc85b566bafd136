"""master-config.yaml: every list of etcd endpoints is found, and an edit preserves all other bytes.

master_configs/ has golden files: NAME.yaml, and NAME.edited.yaml with master-1 removed and master-3 added.
"""

import hashlib
import os
import subprocess
from collections.abc import Collection
from dataclasses import replace
from pathlib import Path

import pytest

from lab import masters
from lab.spec import Spec
from lab.state import Record
from requorum.common.parsing.urls import host_of
from requorum.hosts.clients.openshift import config as master_config
from requorum.hosts.clients.openshift import facts as openshift_facts
from requorum.hosts.clients.openshift.config import MasterConfig, MasterConfigError

GOLDEN = Path(__file__).parent / "configs"
NAMES = sorted(path.name.partition(".")[0] for path in GOLDEN.glob("*.yaml") if ".edited." not in path.name)
NEW = "https://master-3.example.com:2379"


def edited(config: MasterConfig, gone: str = "master-1.example.com", new: Collection[str] = (NEW,)) -> str:
    return config.edited(lambda url: host_of(url) != gone, lambda kept: [url for url in new if url not in kept])


def read(name: str) -> str:
    return (GOLDEN / name).read_bytes().decode()  # keeps the line endings


@pytest.mark.parametrize("name", NAMES)
def test_golden_files(name: str) -> None:
    config = master_config.parse(read(f"{name}.yaml"))
    assert edited(config) == read(f"{name}.edited.yaml")
    again = master_config.parse(read(f"{name}.edited.yaml"))
    assert [one.field for one in again.lists] == [one.field for one in config.lists]
    assert all("master-1" not in url for url in again.urls)
    assert edited(again) == again.text


def test_golden_files_exist() -> None:
    assert len(NAMES) >= 6


@pytest.mark.parametrize("index", range(3))
def test_both_installer_layouts(index: int) -> None:
    lab = Record(Spec(topology="colocated"), 7, "/")
    config = master_config.parse(masters.config(lab, lab.hosts[index]))
    assert host_of(config.urls[0]) == lab.hosts[index].name
    assert (config.port, config.prefix, config.overrides) == (8443, "kubernetes.io", ())
    alone = master_config.parse(config.edited(lambda url: "master-0" in url, lambda kept: []))
    assert alone.urls == ("https://master-0.example.com:2379",)
    assert config.edited(lambda url: True, lambda kept: []) == config.text


WHOLE = "etcdClientInfo:\n  urls:\n  - https://a:2379\n"


@pytest.mark.parametrize(
    ("text", "line", "message"),
    [
        ("etcdClientInfo:\n  urls: [https://a:2379\nkind: x\n", 3, "expected YAML"),
        ("etcdClientInfo:\n\turls: 1\n", 2, "cannot start any token"),
        ("", 1, "expected a mapping"),
        ("- a\n", 1, "expected a mapping"),
        ("kind: MasterConfig\n", 1, "etcdClientInfo.urls"),
        ("etcdClientInfo:\n  urls: []\n", 2, "found none"),
        ("etcdClientInfo:\n  urls:\n", 2, "no list"),
        ("etcdClientInfo:\n  urls: https://a:2379\n", 2, "no list"),
        ("etcdClientInfo:\n  urls:\n  - a:2379\n", 3, "'a:2379'"),
        ("etcdClientInfo:\n  urls:\n  - https://[::1\n", 3, "'https://[::1'"),
        ("etcdClientInfo:\n  urls:\n  - >\n    https://a:2379\n", 3, "on one line"),
        (WHOLE + "---\nx: 1\n", 4, "expected YAML, found another document"),
        (WHOLE + "etcdClientInfo:\n  urls:\n  - https://a:2379\n", 4, "a second time"),
        ("x: &x\n- https://a:2379\netcdClientInfo:\n  urls: *x\n", 4, "an alias"),
        (WHOLE + "servingInfo: {bindAddress: nowhere}\n", 4, "a port"),
        (WHOLE + "kind: a\x07\n", 4, "a character that YAML does not allow"),
    ],
)
def test_unsupported_content_is_refused_with_its_line(text: str, line: int, message: str) -> None:
    with pytest.raises(MasterConfigError) as caught:
        master_config.parse(text)
    assert f"{master_config.PATH}, line {line}: " in str(caught.value)
    assert message in str(caught.value)


def test_a_list_never_becomes_empty() -> None:
    with pytest.raises(MasterConfigError, match="would have no endpoints"):
        master_config.parse(WHOLE).edited(lambda url: False, lambda kept: [])


A, B = "https://a:2379", "https://b:2379"
UNEDITABLE = {
    "a dash alone": (f"etcdClientInfo:\n  urls:\n  -\n    {A}\n  - {B}\n", 4),
    "a comment before a comma": (f"etcdClientInfo:\n  urls: [{A}  # rack 1\n    , {B}]\n", 2),
    "a question mark": (f"etcdClientInfo:\n  ? urls\n  : - {A}\n    - {B}\n", 3),
    "an anchor": (f"etcdClientInfo:\n  urls:\n  - &own {A}\n  - {B}\nkind: *own\n", 3),
    "rejected by libyaml": (f"%YAML 1.3\n---\netcdClientInfo:\n  urls:\n  - {A}\n  - {B}\n", 5),
}


@pytest.mark.parametrize(("text", "line"), UNEDITABLE.values(), ids=list(UNEDITABLE))
def test_uneditable_list_is_reported(text: str, line: int) -> None:
    """All of these are valid YAML, but editing them would give an empty list or an invalid file."""
    config = master_config.parse(text)
    assert config.urls == (A, B)
    assert config.uneditable.startswith(
        f"{master_config.PATH}, line {line}: expected each URL of etcdClientInfo.urls after "
    )


@pytest.mark.parametrize("name", NAMES)
def test_the_golden_files_can_be_edited(name: str) -> None:
    assert master_config.parse(read(f"{name}.yaml")).uneditable == ""


def test_overrides_are_reported() -> None:
    arguments = (
        "kubernetesMasterConfig:\n  apiServerArguments:\n    etcd-servers-overrides:\n    - /events#https://e:2379\n"
    )
    config = master_config.parse(WHOLE + arguments)
    assert config.overrides == ("/events#https://e:2379",)
    assert len(config.lists) == 1


def command_output(config: str, *notes: str, found: str = "") -> str:
    """Return the output of COMMAND."""
    digest = hashlib.sha256(config.encode()).hexdigest()
    lines = "".join(f"{note}\n" for note in notes)
    return (
        f"--- requorum: notes ---\n{lines}--- requorum: sum ---\n{digest}  -\n--- requorum: config ---\n"
        f"{config}\n--- requorum: found ---\n{found}"
    )


def test_a_master_is_parsed() -> None:
    notes = ("missing oc", "owes controllers", "owes api", 'proxy ".svc,master-1.example.com"')
    read = openshift_facts.parse(command_output(WHOLE.rstrip("\n"), *notes, found=WHOLE))
    assert read.config.text == WHOLE.rstrip("\n")
    assert read.original is not None
    assert read.original.text == WHOLE
    assert (read.pending_restarts, read.missing) == (("api", "controllers"), ("oc",))
    assert read.no_proxy == (".svc", "master-1.example.com")


@pytest.mark.parametrize("newline", ["\n", "\r\n"], ids=["LF", "CRLF"])
def test_missing_certificate_is_reported_before_the_api_is_restarted(tmp_path: Path, newline: str) -> None:
    (tmp_path / "master.etcd-ca.crt").write_text("a certificate")
    (tmp_path / "other.crt").write_text("another one")
    (tmp_path / "master-config.yaml").write_text(
        "servingInfo:\n  certFile: other.crt\n"
        "etcdClientInfo:\n  ca: &ca 'master.etcd-ca.crt'\n  certFile: gone.crt  # since monday\n  keyFile: /gone/client.key\n"
        "  urls:\n  - https://etcd-0.example.com:2379\noauthConfig:\n  keyFile: other.key\n",
        newline=newline,
    )
    script = openshift_facts.COMMAND.replace("/etc/origin/master", str(tmp_path))
    output = subprocess.run(["bash", "-c", script], capture_output=True, check=True).stdout.decode()
    missing = [one for one in openshift_facts.parse(output).missing if one.startswith("/") and "kubeconfig" not in one]
    assert missing == [f"{tmp_path}/gone.crt", "/gone/client.key"]


def test_begun_restart_is_detected_on_a_noexec_mount(tmp_path: Path) -> None:
    """Hardened hosts mount /var with noexec, where `-x` is false for every file."""
    (tmp_path / "master-config.yaml").write_text("etcdClientInfo:\n  urls:\n  - https://etcd-0.example.com:2379\n")
    (notes := tmp_path / "notes").mkdir()
    argv = ["mount", "-t", "tmpfs", "-o", "noexec,size=16k", "hard", str(notes)]
    done = subprocess.run(argv, capture_output=True, check=False)
    if done.returncode != 0:
        pytest.skip(f"cannot mount a file system here: {done.stderr.decode().strip()}")
    try:
        (notes / "restart-master-api").touch(0o700)
        (notes / "restart-master-controllers").touch(0o600)
        script = openshift_facts.COMMAND.replace("/etc/origin/master", str(tmp_path)).replace(
            "/var/lib/requorum", str(notes)
        )
        output = subprocess.run(["bash", "-c", script], capture_output=True, check=True).stdout.decode()
    finally:
        subprocess.run(["umount", notes], check=True)
    read = openshift_facts.parse(output)
    assert (read.pending_restarts, read.began) == (("api", "controllers"), ("api",))


def test_only_what_a_recovery_changes_is_read_again(tmp_path: Path) -> None:
    """The rest is the expensive part, and it keeps its surveyed values."""
    (tmp_path / "master-config.yaml").write_text(WHOLE)

    def output_of(command: str) -> str:
        script = command.replace("/etc/origin/master", str(tmp_path)).replace("/var/lib/requorum", str(tmp_path))
        return subprocess.run(["bash", "-c", script], capture_output=True, check=True).stdout.decode()

    surveyed = openshift_facts.parse(output_of(openshift_facts.COMMAND))
    assert surveyed.missing
    (tmp_path / "restart-master-api").touch(0o700)
    again = openshift_facts.parse(output_of(openshift_facts.AGAIN), surveyed)
    assert again == replace(surveyed, pending_restarts=("api",), began=("api",), original=surveyed.config)


@pytest.mark.parametrize("there", [False, True], ids=["nothing", "a folder"])
def test_host_that_is_not_a_master_gets_a_plain_message(tmp_path: Path, there: bool) -> None:
    if there:
        (tmp_path / "master-config.yaml").mkdir()
    script = openshift_facts.COMMAND.replace("/etc/origin/master", str(tmp_path))
    done = subprocess.run(["bash", "-c", script], capture_output=True, text=True, check=False)
    why = "no such file" if os.geteuid() == 0 else "Permission denied"
    assert (done.returncode, done.stdout, done.stderr) == (1, "", f"{tmp_path}/master-config.yaml: {why}\n")


@pytest.mark.parametrize("nothing", ["", "~", "[]"])
def test_an_argument_without_a_value_is_not_set(nothing: str) -> None:
    text = f"{WHOLE.rstrip()}\napiServerArguments:\n  etcd-servers: {nothing}\n"
    assert master_config.parse(text).lists == master_config.parse(WHOLE).lists
    with pytest.raises(MasterConfigError, match=r"line 2: expected a list of URLs in etcdClientInfo\.urls"):
        master_config.parse(f"etcdClientInfo:\n  urls: {nothing}\n")


def test_missing_field_is_reported_with_a_line() -> None:
    with pytest.raises(MasterConfigError, match=r"line 2: expected the field etcdClientInfo\.urls"):
        master_config.parse("kind: MasterConfig\netcdClientInfo:\n  ca: ca.crt\n")


@pytest.mark.parametrize("output", ["", "--- requorum: notes ---\n", command_output(WHOLE).replace("a:2379", "b:2379")])
def test_a_master_that_cannot_be_read(output: str) -> None:
    with pytest.raises(ValueError, match=r"master-config\.yaml"):
        openshift_facts.parse(output)
