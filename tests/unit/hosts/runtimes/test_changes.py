"""The scripts that change containers and static pods, run in a temporary root directory."""

import subprocess
from dataclasses import replace
from pathlib import Path

import pytest

from requorum.etcd.config import env_file
from requorum.etcd.config.env_file import FORCE_LINES
from requorum.etcd.config.env_file import PATH as CONF
from requorum.hosts.changes.backup import SaveSnapshot
from requorum.hosts.changes.config import SetForce
from requorum.hosts.changes.service import StartEtcd, StopEtcd
from requorum.hosts.clients.openshift import config
from requorum.hosts.clients.openshift.facts import Master
from requorum.hosts.clients.openshift.snapshot import FALLBACK, RemoveSnapshotByOc, SaveSnapshotByOc
from requorum.hosts.facts.client_host import with_clients
from requorum.hosts.launchers.containers.manifest import SAVED_MANIFEST
from requorum.hosts.launchers.facts.runtime import ASIDE, LOG, MANIFEST, PARKED
from requorum.hosts.operations.image_tools import remove_tools
from requorum.hosts.runtimes.image_tools import ExtractTools, RemoveTools
from requorum.hosts.runtimes.static_pod.changes import (
    AwaitPod,
    EditManifest,
    ParkManifest,
    SaveManifest,
    StartPod,
)
from requorum.run.change import Change, ChangeFailedError
from tests.unit.builders import conf, data, facts, machine, members, parse_sourced, unit
from tests.unit.hosts.runtimes.rooted_shell import HOST, Rooted, sha256
from tests.unit.local_shell import stand_in, variables_of
from tests.unit.pods import POD, pod_unit

pytestmark = pytest.mark.always

NODE = "origin-node.service"
TEXT = "# a comment\nETCD_NAME=m0"


@pytest.fixture
def host(tmp_path: Path) -> Rooted:
    return Rooted(tmp_path)


@pytest.mark.parametrize("text", [TEXT, TEXT + "\n", ""], ids=["no newline at the end", "newline", "empty"])
def test_force_is_added_and_removed_byte_for_byte(host: Rooted, text: str) -> None:
    at = host.put(CONF, text, 0o640)
    assert SetForce(HOST, present=True).do(host)
    assert at.read_text() == FORCE_LINES + text
    assert not SetForce(HOST, present=True).do(host)
    assert SetForce(HOST, present=False).do(host)
    assert at.read_text() == text
    assert not SetForce(HOST, present=False).do(host)
    assert at.stat().st_mode & 0o777 == 0o640
    assert [path.name for path in at.parent.iterdir()] == ["etcd.conf"]


def test_force_set_by_someone_else_is_not_removed(host: Rooted) -> None:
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


@pytest.mark.parametrize("restarts", [0, 1], ids=["stays stopped", "restarted once by the node service"])
def test_etcd_that_the_node_service_does_not_stop_is_signalled(host: Rooted, restarts: int) -> None:
    """The node service has not reached an API server since it started: Kubernetes issue 59275."""
    host.put(MANIFEST, "pod")
    host.put("lives")
    host.put("restarts", "x" * restarts)
    ends = f"""member_pod_processes() {{ echo 4242; }}
kill() {{
  echo "$*" >> {host.root}/killed; rm {host.root}/lives
  [ ! -s {host.root}/restarts ] || {{ : > {host.root}/restarts; touch {host.root}/lives {host.root}/leaving; }}
}}
"""
    script = ParkManifest(HOST, NODE).script().replace("term_seconds=25", "term_seconds=0")
    script = script.replace("settle_seconds=5", "settle_seconds=1")
    assert host.run(ends + script, seconds=20).exit == 0
    assert (host.root / "killed").read_text() == "-s TERM 4242\n"
    assert host.there(MANIFEST, PARKED, "lives") == [False, True, False]


@pytest.mark.parametrize("is_running", [False, True], ids=["between two processes", "its process is about to exit"])
def test_a_container_that_was_already_starting_is_stopped(host: Rooted, is_running: bool) -> None:
    """The pod is in a crash loop, and its next process appears only after the manifest is gone."""
    host.put(MANIFEST, "pod")
    host.put("starting")
    if is_running:
        host.put("lives")
    fakes = f"""etcd_wal_dir={host.root}/no-wal
sync() {{ rm -f {host.root}/lives; }}  # etcd exits while the manifest is moved
sleep() {{ [ ! -e {host.root}/starting ] || mv {host.root}/starting {host.root}/lives; command sleep; }}
member_pod_processes() {{ echo 4242; }}
kill() {{ rm {host.root}/lives; }}
"""
    script = ParkManifest(HOST, NODE).script().replace("term_seconds=25", "term_seconds=0")
    script = script.replace("settle_seconds=5", "settle_seconds=2")
    assert host.run(fakes + script, seconds=20).exit == 0
    assert host.there(PARKED, "starting", "lives") == [True, False, False]


def test_etcd_outside_any_pod_is_not_signalled(host: Rooted) -> None:
    host.put(MANIFEST, "pod")
    host.put("lives")
    fakes = f"member_pod_processes() {{ true; }}\nkill() {{ touch {host.root}/killed; }}\n"  # no etcd is in a pod
    script = ParkManifest(HOST, NODE).script().replace("term_seconds=25", "term_seconds=0")
    script = script.replace("exit_seconds=120", "exit_seconds=1")
    result = host.run(fakes + script, seconds=20)
    assert (result.exit, "outside the pods, kill it by hand" in result.stderr) == (1, True)
    assert "SIGTERM" not in result.stdout
    assert host.there("killed") == [False]


def test_manifest_moved_out_by_an_operator_becomes_the_fence(host: Rooted) -> None:
    host.put(ASIDE, "pod")
    assert ParkManifest(HOST, NODE).do(host)
    assert host.there(ASIDE, PARKED, str(Path(ASIDE).parent)) == [False, True, False]


def test_nothing_is_moved_without_the_node_service(host: Rooted) -> None:
    host.put(MANIFEST, "pod")
    host.put("lives")
    host.put("down")
    with pytest.raises(ChangeFailedError, match="Only this service starts and stops static pods"):
        ParkManifest(HOST, NODE).do(host)
    assert host.there(MANIFEST, PARKED) == [True, False]


def test_neither_of_two_manifests_is_overwritten(host: Rooted) -> None:
    host.put(MANIFEST, "new")
    kept = host.put(PARKED, "old")
    with pytest.raises(ChangeFailedError, match="There are two etcd manifests"):
        ParkManifest(HOST, NODE).do(host)
    with pytest.raises(ChangeFailedError, match="two etcd manifests"):
        StartPod(HOST, NODE, patience=1).do(host)
    assert kept.read_text() == "old"


@pytest.mark.parametrize("change", [ParkManifest(HOST, NODE), StartPod(HOST, NODE)], ids=["stop", "start"])
@pytest.mark.parametrize("at", [MANIFEST, PARKED])
def test_old_copy_set_aside_by_an_operator_is_ignored(host: Rooted, change: Change, at: str) -> None:
    """This also holds if the pod runs although its manifest is out, or does not serve although it is in."""
    host.put(at, "the pod")
    old = host.put(ASIDE, "an old copy")
    for flag_file in ("lives", "leaving") if isinstance(change, ParkManifest) else ("serves",):
        host.put(flag_file)
    stand_in(host.root / "bin", "systemctl", f'cd {host.root}; [ "$1" != restart ] || touch lives')
    script = change.script().replace("back_off_seconds=15", "back_off_seconds=0")
    assert host.run(script, seconds=20).exit == 0
    to = PARKED if isinstance(change, ParkManifest) else MANIFEST
    assert (host.root / to.lstrip("/")).read_text() == "the pod"
    assert old.read_text() == "an old copy"


def test_missing_manifest_fails_the_start(host: Rooted) -> None:
    with pytest.raises(ChangeFailedError, match="There is no etcd manifest"):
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
def test_serving_pod_is_not_forced_again(host: Rooted, serves: bool) -> None:
    """Not even if the connection is lost right after the start and the host then reboots."""
    host.put(PARKED, "pod")
    at = host.put(CONF, FORCE_LINES + TEXT)
    for flag_file in ("lives", "serves"):
        host.put(flag_file)
    assert StartPod(HOST, NODE, serves=serves).do(host)
    assert at.read_text() == (TEXT if serves else FORCE_LINES + TEXT)


def test_force_is_removed_even_if_the_connection_is_lost(host: Rooted) -> None:
    """The connection drops while the node service is slow, so the script's output has no reader."""
    host.put(PARKED, "pod")
    at = host.put(CONF, FORCE_LINES + TEXT)
    stand_in(host.root / "bin", "systemctl", f'cd {host.root}; [ "$1" != restart ] || touch lives serves')
    script = StartPod(HOST, NODE).script().replace("back_off_seconds=15", "back_off_seconds=1")
    host.run(f"{{\n{script}\n}} | true", seconds=20)
    assert at.read_text() == TEXT


def test_forced_pod_that_does_not_serve_is_parked_again(host: Rooted) -> None:
    """Otherwise it would force at every crash and reboot, even after other members have returned."""
    host.put(PARKED, "pod")
    host.put(CONF, FORCE_LINES + TEXT)
    with pytest.raises(ChangeFailedError):
        StartPod(HOST, NODE, patience=1).do(host)
    assert host.there(MANIFEST, PARKED) == [False, True]


def test_failed_start_shows_the_log(host: Rooted) -> None:
    host.put(PARKED, "pod")
    host.put("lives")
    with pytest.raises(ChangeFailedError, match="the log says why"):
        StartPod(HOST, NODE, patience=1).do(host)


def test_temporary_manifest_has_a_name_that_is_not_run(host: Rooted) -> None:
    at = host.put(MANIFEST, "a\nb\nc\n")
    assert SaveManifest(HOST, MANIFEST, sha256("a\nb\nc\n")).do(host)
    change = EditManifest(HOST, MANIFEST, "a\nc\n", "a\nb\nc\n")
    assert '/.etcd".requorum.new-XXXXXX)' in change.act()
    assert change.do(host)
    assert at.read_text() == "a\nc\n"
    assert at.stat().st_mode & 0o777 == 0o600
    assert [path.name for path in at.parent.iterdir()] == ["etcd.yaml"]
    assert (host.root / SAVED_MANIFEST.lstrip("/")).read_text() == "a\nb\nc\n"


def test_concurrently_edited_manifest_is_left_alone(host: Rooted) -> None:
    at = host.put(MANIFEST, "theirs")
    with pytest.raises(ChangeFailedError, match="has changed since it was read"):
        EditManifest(HOST, MANIFEST, "ours", "before").do(host)
    assert at.read_text() == "theirs"


def test_back_off_is_ended_by_restarting_the_node_service(host: Rooted) -> None:
    host.put(PARKED, "pod")
    host.put("serves")
    script = StartPod(HOST, NODE, patience=3).script().replace("back_off_seconds=15", "back_off_seconds=1")
    stand_in(host.root / "bin", "systemctl", f'cd {host.root}; [ "$1" != restart ] || touch lives restarted')
    result = host.run(script, seconds=20)
    assert (result.exit, host.there("restarted")) == (0, [True]), result.stderr
    assert f"Restarting {NODE} to end any back-off" in result.stdout


@pytest.mark.parametrize(
    ("oc", "expected"),
    [
        ("echo snapshot > {file}", "saved by oc exec in the pod master-etcd-"),
        ("exit 0", "no output), so etcdctl was run on the host instead"),
        (
            "echo 'error: dial tcp' >&2; exit 1",
            "saved nothing (error: dial tcp), so etcdctl was run on the host instead",
        ),
    ],
)
def test_snapshot_falls_back_from_the_api_to_the_host(host: Rooted, oc: str, expected: str) -> None:
    folder, data = host.root / "backup", host.root / "data"
    data.mkdir()
    admin = "case $KUBECONFIG in */admin.kubeconfig) ;; *) echo nobody knows you >&2; exit 1 ;; esac"
    stand_in(host.root / "bin", "oc", f"{admin}\n{oc.format(file=f'{data}/requorum-snapshot.db')}")
    stand_in(host.root / "bin", "etcdctl", 'echo by the host > "${@: -1}"')
    change = SaveSnapshotByOc(HOST, str(folder), "https://etcd-0:8443", str(data))
    result = host.run(change.script(), seconds=20)
    assert (result.exit, expected in result.stderr) == (0, True), result.stderr
    assert (folder / "snapshot.db").read_text() in ("snapshot\n", "by the host\n")
    fallback = folder / FALLBACK
    # The report quotes this file, which is fetched and verified with the snapshot.
    assert fallback.exists() == ("on the host" in expected)
    assert not fallback.exists() or expected in fallback.read_text()
    summed = [line.split("  ./")[1] for line in (folder / "SHA256SUMS").read_text().splitlines()]
    assert sorted([*summed, "SHA256SUMS"]) == sorted(path.name for path in folder.iterdir())
    assert list(data.iterdir()) == []


def test_interrupted_snapshot_is_removed_from_the_data_disk(host: Rooted) -> None:
    """The next attempt runs on a new leader. Only the end of the run, or an abort, cleans up this host."""
    data = host.root / "data"
    data.mkdir()
    stand_in(host.root / "bin", "oc", f"echo half > {data}/requorum-snapshot.db.part")
    saved = SaveSnapshotByOc(HOST, str(host.root / "backup"), "https://etcd-0:8443", str(data))
    check = 'if [ -s "$oc_snapshot" ]'
    assert host.run(saved.script().replace(check, f"kill -9 $$ $BASHPID; {check}", 1), seconds=20).exit != 0
    assert [path.name for path in data.iterdir()] == ["requorum-snapshot.db.part"]
    found = facts(0, unit=pod_unit(), conf=conf(0, ETCD_DATA_DIR=str(data)))
    master = Master(config.parse("etcdClientInfo:\n  urls:\n  - https://etcd-0.example.com:2379\n"))
    (left,) = [one for one in remove_tools(with_clients(found, master)) if isinstance(one, RemoveSnapshotByOc)]
    assert host.run(left.script(), seconds=20).exit == 0
    assert list(data.iterdir()) == []


def test_pod_name_is_taken_from_its_container(host: Rooted) -> None:
    """The kubelet may call the host `m1.example.com` while the kernel calls it `m1`."""
    (host.root / "data").mkdir()
    stand_in(host.root / "bin", "docker", "echo master-etcd-m1.example.com")
    stand_in(host.root / "bin", "oc", f"echo snapshot > {host.root}/data/requorum-snapshot.db")
    change = SaveSnapshotByOc(HOST, str(host.root / "backup"), "https://etcd-0:8443", str(host.root / "data"))
    assert "saved by oc exec in the pod master-etcd-m1.example.com\n" in host.run(change.script(), seconds=20).stderr


HANGS = "exec /usr/bin/sleep 20"
SHORT = 'while [[ $1 == -* ]]; do shift 2; done; shift; exec /usr/bin/timeout 0.3 "$@"'


def test_hanging_docker_blocks_neither_a_snapshot_nor_reading_the_log(host: Rooted) -> None:
    """Its containers keep running. A survey has only 15 s for all of a machine's facts."""
    host.put(MANIFEST, "pod")
    (host.root / "data").mkdir()
    stand_in(host.root / "bin", "timeout", SHORT)
    for command in ("docker", "master-logs", "oc"):
        stand_in(host.root / "bin", command, HANGS)
    stand_in(host.root / "bin", "etcdctl", 'echo by the host > "${@: -1}"')
    result = host.run(f"{LOG}\netcd_log 8; echo goes on", seconds=10)
    assert (result.exit, result.stdout) == (0, "goes on\n")
    change = SaveSnapshotByOc(HOST, str(host.root / "backup"), "https://etcd-0:8443", str(host.root / "data"))
    result = host.run(change.script(), seconds=10)
    assert (result.exit, "etcdctl was run on the host instead" in result.stderr) == (0, True), result.stderr


SAVES = """for word; do case $word in --endpoints=*,*) echo 'to one selected node, not multiple' >&2; exit 5;; esac; done
echo "$*" > "${@: -1}"
"""


@pytest.mark.parametrize("by_oc", [True, False])
def test_snapshot_uses_the_first_of_two_client_urls(host: Rooted, by_oc: bool) -> None:
    """etcdctl refuses to save a snapshot from two endpoints."""
    host.shell.variables = variables_of("ETCD_ADVERTISE_CLIENT_URLS=https://10.0.0.1:2379, https://127.0.0.1:2379\n")
    (host.root / "data").mkdir()
    stand_in(host.root / "bin", "etcdctl", SAVES)
    stand_in(host.root / "bin", "oc", 'exec bash -c "${@: -1}"')
    folder = str(host.root / "backup")
    change = SaveSnapshotByOc(HOST, folder, "", str(host.root / "data")) if by_oc else SaveSnapshot(HOST, folder)
    result = host.run(change.script(), seconds=20)
    assert (result.exit, "by oc exec" in result.stderr) == (0, by_oc), result.stderr
    assert "--endpoints=https://10.0.0.1:2379 --" in (host.root / "backup" / "snapshot.db").read_text()


@pytest.mark.parametrize(
    "change",
    [
        SetForce(HOST, True), ParkManifest(HOST, NODE), StartPod(HOST, NODE), SaveManifest(HOST, MANIFEST, "0"),
        EditManifest(HOST, MANIFEST, "a", "b"), AwaitPod(HOST, 7, 9), ExtractTools(HOST, "IMAGE"), RemoveTools(HOST),
        StopEtcd(HOST, unit="etcd_container.service", container="etcd_container"),
        StartEtcd(HOST, unit="etcd_container.service", poll=True),
    ],
    ids=lambda change: type(change).__name__,
)  # fmt: skip
def test_every_script_is_valid_bash(change: Change) -> None:
    done = subprocess.run(["bash", "-n"], input=change.script(), text=True, capture_output=True, check=False)
    assert (done.returncode, done.stderr) == (0, "")
    assert change.describe()


def test_simulated_parking_is_a_fence() -> None:
    found = ParkManifest(HOST, NODE).after(facts(0, unit=pod_unit()))
    assert (found.fenced, found.processes, found.unit.file_state) == (True, (), "disabled")
    forced = SetForce(HOST, present=True).after(found)
    assert (forced.unit.forced, forced.conf.forced) == (True, True)
    run = StartPod(HOST, NODE).after(forced)
    assert (run.fenced, run.forced, run.unit.state) == (False, True, "active (running)")
    assert SetForce(HOST, present=False).after(run).unit.forced is False


def test_simulated_forced_start_leaves_one_member() -> None:
    stopped = facts(0, unit=pod_unit(PARKED), processes=(), data=data(0), conf=conf(0), machine=machine(0))
    found = StartPod(HOST, NODE).after(SetForce(HOST, present=True).after(stopped))
    assert found.members == members(0)


def test_simulated_edit_removes_the_probe() -> None:
    found = SaveManifest(HOST, MANIFEST, POD.manifest.sha256).after(facts(0, unit=pod_unit()))
    found = EditManifest(HOST, MANIFEST, POD.manifest.without_probe, POD.manifest.text).after(found)
    assert (found.unit.probed, found.unit.probe_removed) == (False, True)
    assert EditManifest(HOST, MANIFEST, "a", "b").after(facts(0, unit=unit())) == facts(0, unit=unit())
    assert AwaitPod(HOST, 7, 9).after(found) == found


@pytest.mark.parametrize("line", ["ETCD_FORCE_NEW_CLUSTER=false\n", "\texport ETCD_FORCE_NEW_CLUSTER='false' # never"])
def test_an_explicit_false_is_suspended_while_etcd_is_forced(host: Rooted, line: str) -> None:
    text = f"{TEXT}\n{line}"
    path, pod = host.put(CONF, text), facts(0, unit=pod_unit(), conf=parse_sourced(text))
    assert pod.unit.advisor.obstacles(pod) == []
    assert SetForce(HOST, present=True).do(host)
    assert path.read_text() == env_file.with_force(text)
    assert host.run(f". {CONF}; echo $ETCD_FORCE_NEW_CLUSTER", seconds=5).stdout == "true\n"
    assert parse_sourced(path.read_text()) == replace(pod.conf, forced=True)
    assert SetForce(HOST, present=False).do(host)
    assert path.read_text() == text
