"""Changes of containers and static pods: their scripts below a folder that stands for the host's root."""

from __future__ import annotations

import hashlib
import subprocess
from dataclasses import dataclass, field, replace
from pathlib import Path

import pytest

from requorum.changes import Change, ChangeFailedError, SaveSnapshot, SetForce, StartEtcd, StopEtcd
from requorum.etcd.config.env_file import FORCE_LINES
from requorum.etcd.config.env_file import PATH as CONF
from requorum.facts.manifest import KEPT
from requorum.facts.runtime import ASIDE, LOG, MANIFEST, PARKED
from requorum.operations.image_tools import remove_tools
from requorum.platforms.openshift import config
from requorum.platforms.openshift.facts import Master
from requorum.platforms.openshift.snapshot import FALLBACK, RemoveSnapshotByOc, SaveSnapshotByOc
from requorum.runtimes.image_tools import ExtractTools, RemoveTools
from requorum.runtimes.static_pod.changes import AwaitPod, EditManifest, ParkManifest, SaveManifest, StartPod
from tests.unit.builders import conf, data, facts, machine, members, name, unit
from tests.unit.local_shell import LocalShell, Said, stand_in
from tests.unit.pods import POD, pod_unit

HOST = name(0)
NODE = "origin-node.service"
TEXT = "# a comment\nETCD_NAME=m0"


def sha256(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()


@dataclass
class Rooted:
    """A host whose files lie below a folder. Whether etcd lives is told by the file `lives` there."""

    root: Path
    shell: LocalShell = field(init=False)

    def __post_init__(self) -> None:
        self.shell = LocalShell(self.root / "bin")
        stand_in(
            self.root / "bin",
            "systemctl",
            f'cd {self.root}; echo "$*" >> asked; [ "$1" != is-active ] || [ ! -e down ]',
        )
        stand_in(self.root / "bin", "sleep", f"cd {self.root}; [ ! -e leaving ] || rm -f lives; exec /bin/sleep 0.01")
        stand_in(self.root / "bin", "master-logs", "echo panic: the log says why")

    def run(self, script: str, *, seconds: float, change: bool = False) -> Said:
        for path in ("/etc/etcd", "/etc/origin", "/var/lib/requorum"):
            script = script.replace(path, f"{self.root}{path}")
        before, there, rest = script.partition("holds() {\n")
        lives = f"etcd_lives() {{ [ -e {self.root}/lives ]; }}\nserves() {{ [ -e {self.root}/serves ]; }}\n"
        rest = rest.replace("\netcd_lives() {", "\n_etcd_lives() {").replace("\nserves() {", "\n_serves() {")
        return self.shell.run(f"{before}{lives}{there}{rest}" if there else script, seconds=seconds)

    def fetch(self, script: str, to: Path, *, seconds: float) -> str:
        raise NotImplementedError

    def put(self, path: str, text: str = "", mode: int = 0o600) -> Path:
        at = self.root / path.lstrip("/")
        at.parent.mkdir(parents=True, exist_ok=True)
        at.write_text(text)
        at.chmod(mode)
        return at

    def there(self, *paths: str) -> list[bool]:
        return [(self.root / path.lstrip("/")).exists() for path in paths]


@pytest.fixture
def host(tmp_path: Path) -> Rooted:
    return Rooted(tmp_path)


@pytest.mark.parametrize("text", [TEXT, TEXT + "\n", ""], ids=["no newline at the end", "newline", "empty"])
def test_the_force_comes_and_goes_byte_for_byte(host: Rooted, text: str) -> None:
    at = host.put(CONF, text, 0o640)
    assert SetForce(HOST, present=True).do(host)
    assert at.read_text() == FORCE_LINES + text
    assert not SetForce(HOST, present=True).do(host)
    assert SetForce(HOST, present=False).do(host)
    assert at.read_text() == text
    assert not SetForce(HOST, present=False).do(host)
    assert at.stat().st_mode & 0o777 == 0o640
    assert [path.name for path in at.parent.iterdir()] == ["etcd.conf"]


def test_somebody_elses_force_is_not_taken_away(host: Rooted) -> None:
    at = host.put(CONF, f"{TEXT}\n{FORCE_LINES}")
    assert not SetForce(HOST, present=False).do(host)
    assert at.read_text() == f"{TEXT}\n{FORCE_LINES}"


def test_etcd_is_stopped_by_moving_its_manifest(host: Rooted) -> None:
    at = host.put(MANIFEST, "pod")
    host.put("lives")
    host.put("leaving")
    assert ParkManifest(HOST, NODE).do(host)
    assert host.there(MANIFEST, PARKED, "lives") == [False, True, False]
    assert not ParkManifest(HOST, NODE).do(host)
    assert at.parent.exists()


@pytest.mark.parametrize("restarts", [0, 1], ids=["it stays away", "the node service knows it still"])
def test_an_etcd_that_the_node_service_leaves_alone_is_told_to_end(host: Rooted, restarts: int) -> None:
    """It has heard from no API since its own start: Kubernetes issue 59275."""
    host.put(MANIFEST, "pod")
    host.put("lives")
    host.put("restarts", "x" * restarts)
    ends = f"""xargs() {{ echo /proc/4242/cgroup; }}  # which of them are of pods
kill() {{
  echo "$*" >> {host.root}/killed; rm {host.root}/lives
  [ ! -s {host.root}/restarts ] || {{ : > {host.root}/restarts; touch {host.root}/lives {host.root}/leaving; }}
}}
"""
    script = ParkManifest(HOST, NODE).script().replace("echo 25", "echo 0").replace("-ge 5 ]", "-ge 1 ]")
    assert host.run(ends + script, seconds=20).exit == 0
    assert (host.root / "killed").read_text() == "-s TERM 4242\n"
    assert host.there(MANIFEST, PARKED, "lives") == [False, True, False]


def test_an_etcd_that_is_in_no_pod_is_its_owners_to_end(host: Rooted) -> None:
    host.put(MANIFEST, "pod")
    host.put("lives")
    stands_in = f"xargs() {{ cat > /dev/null; }}\nkill() {{ touch {host.root}/killed; }}\n"  # none of them is of a pod
    script = ParkManifest(HOST, NODE).script().replace("echo 25", "echo 0").replace("-gt 120 ]", "-gt 1 ]")
    said = host.run(stands_in + script, seconds=20)
    assert (said.exit, "outside of the pods is yours to end: kill PID" in said.stderr) == (1, True)
    assert "SIGTERM" not in said.stdout
    assert host.there("killed") == [False]


def test_what_an_operator_moved_out_becomes_our_fence(host: Rooted) -> None:
    host.put(ASIDE, "pod")
    assert ParkManifest(HOST, NODE).do(host)
    assert host.there(ASIDE, PARKED, str(Path(ASIDE).parent)) == [False, True, False]


def test_without_the_node_service_nothing_is_moved(host: Rooted) -> None:
    host.put(MANIFEST, "pod")
    host.put("lives")
    host.put("down")
    with pytest.raises(ChangeFailedError, match=f"expected {NODE} running"):
        ParkManifest(HOST, NODE).do(host)
    assert host.there(MANIFEST, PARKED) == [True, False]


def test_of_two_manifests_none_is_overwritten(host: Rooted) -> None:
    host.put(MANIFEST, "new")
    kept = host.put(PARKED, "old")
    with pytest.raises(ChangeFailedError, match="expected one manifest of etcd, found two"):
        ParkManifest(HOST, NODE).do(host)
    with pytest.raises(ChangeFailedError, match="found two"):
        StartPod(HOST, NODE, patience=1).do(host)
    assert kept.read_text() == "old"


@pytest.mark.parametrize("change", [ParkManifest(HOST, NODE), StartPod(HOST, NODE)], ids=["stop", "start"])
@pytest.mark.parametrize("at", [MANIFEST, PARKED])
def test_an_old_copy_that_an_operator_has_put_aside_is_in_nobodys_way(host: Rooted, change: Change, at: str) -> None:
    """Whatever the pod did before: it lives although its manifest is out, or does not serve although it is in."""
    host.put(at, "the pod")
    old = host.put(ASIDE, "an old copy")
    for sign in ("lives", "leaving") if isinstance(change, ParkManifest) else ("serves",):
        host.put(sign)
    stand_in(host.root / "bin", "systemctl", f'cd {host.root}; [ "$1" != restart ] || touch lives')
    script = change.script().replace("-ge 15 ]", "-ge 0 ]")
    assert host.run(script, seconds=20).exit == 0
    to = PARKED if isinstance(change, ParkManifest) else MANIFEST
    assert (host.root / to.lstrip("/")).read_text() == "the pod"
    assert old.read_text() == "an old copy"


def test_no_manifest_at_all(host: Rooted) -> None:
    with pytest.raises(ChangeFailedError, match="expected a manifest of etcd"):
        StartPod(HOST, NODE, patience=1).do(host)


@pytest.mark.parametrize("at", [PARKED, ASIDE])
def test_etcd_is_started_by_moving_its_manifest_back(host: Rooted, at: str) -> None:
    host.put(at, "pod")
    host.put("lives")
    host.put("serves")
    assert StartPod(HOST, NODE).do(host)
    assert host.there(MANIFEST, at) == [True, False]
    assert not StartPod(HOST, NODE).do(host)


@pytest.mark.parametrize("serves", [True, False])
def test_a_pod_that_serves_is_not_forced_again(host: Rooted, serves: bool) -> None:
    """Not even where the connection is lost right after its start, and then the host reboots."""
    host.put(PARKED, "pod")
    at = host.put(CONF, FORCE_LINES + TEXT)
    for sign in ("lives", "serves"):
        host.put(sign)
    assert StartPod(HOST, NODE, serves=serves).do(host)
    assert at.read_text() == (TEXT if serves else FORCE_LINES + TEXT)


def test_a_pod_that_nobody_listens_to_any_more_is_not_forced_again(host: Rooted) -> None:
    """The connection is lost while the node service takes its time: what the script says then has no reader."""
    host.put(PARKED, "pod")
    at = host.put(CONF, FORCE_LINES + TEXT)
    stand_in(host.root / "bin", "systemctl", f'cd {host.root}; [ "$1" != restart ] || touch lives serves')
    script = StartPod(HOST, NODE).script().replace("-ge 15 ]", "-ge 1 ]")
    host.run(f"{{\n{script}\n}} | true", seconds=20)
    assert at.read_text() == TEXT


def test_a_forced_pod_that_does_not_serve_is_not_left_to_the_node_service(host: Rooted) -> None:
    """It would force again at each crash and reboot, and beside whoever has come back."""
    host.put(PARKED, "pod")
    host.put(CONF, FORCE_LINES + TEXT)
    with pytest.raises(ChangeFailedError):
        StartPod(HOST, NODE, patience=1).do(host)
    assert host.there(MANIFEST, PARKED) == [False, True]


def test_a_start_that_does_not_serve_shows_the_log(host: Rooted) -> None:
    host.put(PARKED, "pod")
    host.put("lives")
    with pytest.raises(ChangeFailedError, match="the log says why"):
        StartPod(HOST, NODE, patience=1).do(host)


def test_the_manifest_is_edited_under_a_name_that_is_not_run(host: Rooted) -> None:
    at = host.put(MANIFEST, "a\nb\nc\n")
    assert SaveManifest(HOST, MANIFEST, sha256("a\nb\nc\n")).do(host)
    change = EditManifest(HOST, MANIFEST, "a\nc\n", "a\nb\nc\n")
    assert '/.etcd".requorum.new-XXXXXX)' in change.act()
    assert change.do(host)
    assert at.read_text() == "a\nc\n"
    assert at.stat().st_mode & 0o777 == 0o600
    assert [path.name for path in at.parent.iterdir()] == ["etcd.yaml"]
    assert (host.root / KEPT.lstrip("/")).read_text() == "a\nb\nc\n"


def test_a_manifest_that_somebody_edits_meanwhile_is_left_alone(host: Rooted) -> None:
    at = host.put(MANIFEST, "theirs")
    with pytest.raises(ChangeFailedError, match="somebody else edits it"):
        EditManifest(HOST, MANIFEST, "ours", "before").do(host)
    assert at.read_text() == "theirs"


def test_a_pod_in_back_off_is_started_by_its_node_service(host: Rooted) -> None:
    host.put(PARKED, "pod")
    host.put("serves")
    script = StartPod(HOST, NODE, patience=3).script().replace("-ge 15 ]", "-ge 1 ]")
    stand_in(host.root / "bin", "systemctl", f'cd {host.root}; [ "$1" != restart ] || touch lives restarted')
    said = host.run(script, seconds=20)
    assert (said.exit, host.there("restarted")) == (0, [True]), said.stderr
    assert f"{NODE} is restarted, which ends a back-off" in said.stdout


@pytest.mark.parametrize(
    ("oc", "words"),
    [
        ("echo snapshot > {file}", "saved by oc exec in the pod master-etcd-"),
        ("exit 0", "it said nothing): etcdctl is run on the host instead"),
        ("echo 'error: dial tcp' >&2; exit 1", "saved nothing (error: dial tcp): etcdctl is run on the host instead"),
    ],
)
def test_a_snapshot_through_the_api_or_else_from_the_host(host: Rooted, oc: str, words: str) -> None:
    folder, data = host.root / "backup", host.root / "data"
    data.mkdir()
    admin = 'case "$*" in *--config=*/admin.kubeconfig*) ;; *) echo nobody knows you >&2; exit 1 ;; esac'
    stand_in(host.root / "bin", "oc", f"{admin}\n{oc.format(file=f'{data}/requorum-snapshot.db')}")
    stand_in(host.root / "bin", "etcdctl", 'echo by the host > "${@: -1}"')
    change = SaveSnapshotByOc(HOST, str(folder), "https://etcd-0:8443", str(data))
    said = host.run(change.script(), seconds=20)
    assert (said.exit, words in said.stderr) == (0, True), said.stderr
    assert (folder / "snapshot.db").read_text() in ("snapshot\n", "by the host\n")
    fallback = folder / FALLBACK
    # For a note in the report; fetched and checked with the snapshot.
    assert fallback.exists() == ("on the host" in words)
    assert not fallback.exists() or words in fallback.read_text()
    summed = [line.split("  ./")[1] for line in (folder / "SHA256SUMS").read_text().splitlines()]
    assert sorted([*summed, "SHA256SUMS"]) == sorted(path.name for path in folder.iterdir())
    assert list(data.iterdir()) == []


def test_a_snapshot_that_a_reboot_cut_off_does_not_stay_on_the_disk_of_etcd(host: Rooted) -> None:
    """The leader is another one by then, and saves there: on this host only the end of the run, or an abort, comes by."""
    data = host.root / "data"
    data.mkdir()
    stand_in(host.root / "bin", "oc", f"echo half > {data}/requorum-snapshot.db.part")
    saved = SaveSnapshotByOc(HOST, str(host.root / "backup"), "https://etcd-0:8443", str(data))
    assert host.run(saved.script().replace("  [ -s ", "  kill -9 $$; [ -s ", 1), seconds=20).exit != 0
    assert [path.name for path in data.iterdir()] == ["requorum-snapshot.db.part"]
    found = facts(0, unit=pod_unit(), conf=conf(0, ETCD_DATA_DIR=str(data)))
    master = Master(config.parse("etcdClientInfo:\n  urls:\n  - https://etcd-0.example.com:2379\n"))
    (left,) = [one for one in remove_tools(replace(found, master=master)) if isinstance(one, RemoveSnapshotByOc)]
    assert host.run(left.script(), seconds=20).exit == 0
    assert list(data.iterdir()) == []


def test_the_pod_has_the_name_that_its_container_says(host: Rooted) -> None:
    """The kubelet may go by another name than the kernel: `m1.example.com`, where that one says `m1`."""
    (host.root / "data").mkdir()
    stand_in(host.root / "bin", "docker", "echo master-etcd-m1.example.com")
    stand_in(host.root / "bin", "oc", f"echo snapshot > {host.root}/data/requorum-snapshot.db")
    change = SaveSnapshotByOc(HOST, str(host.root / "backup"), "https://etcd-0:8443", str(host.root / "data"))
    assert "saved by oc exec in the pod master-etcd-m1.example.com\n" in host.run(change.script(), seconds=20).stderr


HANGS = "exec /usr/bin/sleep 20"
SHORT = 'while [[ $1 == -* ]]; do shift 2; done; shift; exec /usr/bin/timeout 0.3 "$@"'


def test_a_docker_that_hangs_holds_up_neither_a_snapshot_nor_a_look_at_the_log(host: Rooted) -> None:
    """Its containers live on. A survey has 15 s for all that it asks of the machine, and waited for the log that long."""
    host.put(MANIFEST, "pod")
    (host.root / "data").mkdir()
    stand_in(host.root / "bin", "timeout", SHORT)
    for command in ("docker", "master-logs", "oc"):
        stand_in(host.root / "bin", command, HANGS)
    stand_in(host.root / "bin", "etcdctl", 'echo by the host > "${@: -1}"')
    said = host.run(f"{LOG}\netcd_log 8; echo goes on", seconds=10)
    assert (said.exit, said.stdout) == (0, "goes on\n")
    change = SaveSnapshotByOc(HOST, str(host.root / "backup"), "https://etcd-0:8443", str(host.root / "data"))
    said = host.run(change.script(), seconds=10)
    assert (said.exit, "etcdctl is run on the host instead" in said.stderr) == (0, True), said.stderr


SAVES = """for word; do case $word in --endpoints=*,*) echo 'to one selected node, not multiple' >&2; exit 5;; esac; done
echo "$*" > "${@: -1}"
"""


@pytest.mark.parametrize("by_oc", [True, False])
def test_a_member_that_tells_its_clients_two_urls_is_asked_at_the_first(host: Rooted, by_oc: bool) -> None:
    """etcdctl saves a snapshot of one endpoint, and refuses two."""
    host.put(CONF, "ETCD_ADVERTISE_CLIENT_URLS=https://10.0.0.1:2379, https://127.0.0.1:2379\n")
    (host.root / "data").mkdir()
    stand_in(host.root / "bin", "etcdctl", SAVES)
    stand_in(host.root / "bin", "oc", 'exec bash -c "${@: -1}"')
    folder = str(host.root / "backup")
    change = SaveSnapshotByOc(HOST, folder, "", str(host.root / "data")) if by_oc else SaveSnapshot(HOST, folder)
    said = host.run(change.script(), seconds=20)
    assert (said.exit, "by oc exec" in said.stderr) == (0, by_oc), said.stderr
    assert "--endpoints=https://10.0.0.1:2379 --" in (host.root / "backup" / "snapshot.db").read_text()


@pytest.mark.parametrize(
    "change",
    [
        SetForce(HOST, True), ParkManifest(HOST, NODE), StartPod(HOST, NODE), SaveManifest(HOST, MANIFEST, "0"),
        EditManifest(HOST, MANIFEST, "a", "b"), AwaitPod(HOST, 7, 9), ExtractTools(HOST, "IMAGE"), RemoveTools(HOST),
        StopEtcd(HOST, unit="etcd_container.service", container="etcd_container"),
        StartEtcd(HOST, unit="etcd_container.service", asked=True),
    ],
    ids=lambda change: type(change).__name__,
)  # fmt: skip
def test_every_script_is_good_bash(change: Change) -> None:
    done = subprocess.run(["bash", "-n"], input=change.script(), text=True, capture_output=True, check=False)
    assert (done.returncode, done.stderr) == (0, "")
    assert change.describe()


def test_after_the_manifest_is_parked_it_is_a_fence() -> None:
    found = ParkManifest(HOST, NODE).after(facts(0, unit=pod_unit()))
    assert (found.fenced, found.processes, found.unit.file_state) == (True, (), "disabled")
    forced = SetForce(HOST, present=True).after(found)
    assert (forced.unit.forced, forced.conf.forced) == (True, True)
    run = StartPod(HOST, NODE).after(forced)
    assert (run.fenced, run.forced, run.unit.state) == (False, True, "active (running)")
    assert SetForce(HOST, present=False).after(run).unit.forced is False


def test_after_a_forced_start_the_pod_is_alone() -> None:
    stopped = facts(0, unit=pod_unit(PARKED), processes=(), data=data(0), conf=conf(0), machine=machine(0))
    found = StartPod(HOST, NODE).after(SetForce(HOST, present=True).after(stopped))
    assert found.members == members(0)


def test_after_the_edit_the_probe_is_out() -> None:
    found = SaveManifest(HOST, MANIFEST, POD.manifest.sha256).after(facts(0, unit=pod_unit()))
    found = EditManifest(HOST, MANIFEST, POD.manifest.without_probe, POD.manifest.text).after(found)
    assert (found.unit.probed, found.unit.probe_removed) == (False, True)
    assert EditManifest(HOST, MANIFEST, "a", "b").after(facts(0, unit=unit())) == facts(0, unit=unit())
    assert AwaitPod(HOST, 7, 9).after(found) == found
