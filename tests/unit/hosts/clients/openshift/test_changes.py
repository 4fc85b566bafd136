"""Restarting and verifying a master's API server or controllers. The change runs under bash with fake tools."""

import os
import time
from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from lab import pods
from requorum.hosts.clients.openshift import facts as openshift_facts
from requorum.hosts.clients.openshift.changes import RestartMaster
from requorum.hosts.clients.openshift.fixture import MISSED, RENEW_SDN
from requorum.hosts.launchers.facts.runtime import PODS
from requorum.run.change import ChangeFailedError
from tests.unit.builders import name
from tests.unit.local_shell import LocalShell, Said, stand_in

pytestmark = pytest.mark.always

EVENT = """printf '{"type":"%s","object":%s}\\n'"""
"""Shell that prints a watch event of a type for an object."""


@dataclass
class SandboxShell(LocalShell):
    """A shell that maps /var/lib/requorum to a temporary directory and shortens the wait for events."""

    folder: Path = Path()

    def run(self, script: str, *, seconds: float, change: bool = False) -> Said:
        event_wait = 'read -r -t "$probe_event_seconds" '
        script = script.replace("/var/lib/requorum", str(self.folder)).replace(event_wait, "read -r -t 1 ")
        return super().run(script, seconds=seconds, change=change)


@pytest.fixture
def host(tmp_path: Path) -> SandboxShell:
    """A fake master whose API server is restarted by writing a new process ID."""
    tools = tmp_path / "tools"
    pid, service = tmp_path / "pid", tmp_path / "service"
    pid.write_text("100")
    stand_in(tools, "ss", f'echo "LISTEN users:((\\"x\\",pid=$(cat {pid}),fd=3))"')
    stand_in(tools, "systemctl", "exit 0")
    stand_in(tools, "curl", "printf ok")
    stand_in(tools, "master-restart", f'[ "$1" = api ] || [ "$1" = controllers ] && echo 200 > {pid}; exit 0')
    oc = f"""case "$*" in
*ready) printf ok;;
*watch=true*)
  until [ -e {service} ]; do sleep 0.05; done; {EVENT} ADDED "$(cat {service})"
  while [ -e {service} ]; do sleep 0.05; done; {EVENT} DELETED "$(cat {service}.was)"; exec sleep 30;;
*create*) cat > {service}; cp {service} {service}.was;;
*"get service"*) grep -o '"probe":"[^"]*"' {service} | cut -d '"' -f 4 | tr -d '\\n';;
*delete*) [ -e {service} ] && rm {service};;
esac"""
    stand_in(tools, "oc", oc)
    folder = tmp_path / "notes"
    folder.mkdir()
    return SandboxShell(stands_in=tools, folder=folder)


def mark_pending(host: SandboxShell, component: str) -> Path:
    path = host.folder / f"restart-master-{component}"
    path.write_text("")
    return path


API = RestartMaster(name(0), "api", "https://etcd-0.example.com:8443", 8443, "master-restart api")


@pytest.mark.parametrize(
    ("product", "restart"),
    [
        ("origin", "systemctl restart origin-master-{}.service"),
        ("atomic-openshift", "systemctl restart atomic-openshift-master-{}.service"),
        ("", "master-restart {}"),
    ],
    ids=["origin 3.9", "OpenShift 3.9", "static pods"],
)
def test_restart_command_for_each_release(host: SandboxShell, tmp_path: Path, product: str, restart: str) -> None:
    """master-restart is required only if there are no units. An upgrade to static pods masks the units."""
    (tmp_path / "master-config.yaml").write_text("etcdClientInfo:\n  urls:\n  - https://etcd-0.example.com:2379\n")
    tools = host.stands_in or Path()
    (tools / "master-restart").unlink()
    of_each = f"case $unit in {product}-master-*) echo LoadState=loaded;; *) echo LoadState=masked;; esac; echo"
    stand_in(tools, "systemctl", f'[ "$1 $2 $3" = "show -p LoadState" ] && for unit in "${{@:4}}"; do {of_each}; done')
    result = host.run(openshift_facts.COMMAND.replace("/etc/origin/master", str(tmp_path)), seconds=30)
    read = openshift_facts.parse(result.stdout)
    assert [read.restart_command(one) for one in openshift_facts.COMPONENTS] == [
        restart.format(c) for c in openshift_facts.COMPONENTS
    ]
    assert ("master-restart" in read.missing) == (not product)


def test_manifest_moved_out_with_etcds_is_reported(host: SandboxShell, tmp_path: Path) -> None:
    """OpenShift's guide moves all manifests with `mv …/pods/* …`. A restart would then stop the API server for good."""
    (tmp_path / "master-config.yaml").write_text("etcdClientInfo:\n  urls:\n  - https://etcd-0.example.com:2379\n")
    folder, aside = tmp_path / "node/pods", tmp_path / "node/pods-stopped"
    for place, component in ((aside, "api"), (folder, "controllers")):
        place.mkdir(parents=True)
        (place / f"{component}.yaml").write_text(pods.master_manifest(component, 8443))

    def run(script: str) -> Said:
        script = script.replace("/etc/origin/master", str(tmp_path)).replace("/etc/origin/node", str(folder.parent))
        return host.run(script, seconds=30)

    (back,) = openshift_facts.parse(run(openshift_facts.COMMAND).stdout).moved
    assert back == f"mv {aside}/api.yaml {folder}/"
    note = mark_pending(host, "api")
    result = run(API.script())
    assert (result.exit, (tmp_path / "pid").read_text()) == (1, "100")
    assert f"Move it back:\n{back}" in result.stderr
    run(back)
    assert openshift_facts.parse(run(openshift_facts.COMMAND).stdout).moved == ()
    assert (run(API.script()).exit, note.exists()) == (0, False)
    (folder / "api.yaml").rename(tmp_path / "api.yaml")
    (back,) = openshift_facts.parse(run(openshift_facts.COMMAND).stdout).moved
    assert back == f"mv $(grep -rl 'openshift.io/component: api' /root /home | head -n 1) {folder}/"


@pytest.mark.parametrize("component", openshift_facts.COMPONENTS)
def test_restart_is_verified_before_it_stops_being_pending(
    host: SandboxShell, monkeypatch: pytest.MonkeyPatch, component: openshift_facts.Component
) -> None:
    """The time limit starts when master-restart returns, because stopping a container may take longer than the limit."""
    monkeypatch.setattr("requorum.hosts.clients.openshift.changes._VERIFY_SECONDS", {component: 1})
    restart = (host.stands_in or Path()) / "master-restart"
    restart.write_text(restart.read_text().replace("echo 200", "sleep 2; echo 200"))
    note = mark_pending(host, component)
    change = replace(API, component=component, command=f"master-restart {component}")
    assert change.do(host)
    assert not note.exists()
    assert not change.do(host)


def test_unchanged_process_fails_the_restart(host: SandboxShell, monkeypatch: pytest.MonkeyPatch) -> None:
    """master-restart exits with 0 even if it did nothing."""
    monkeypatch.setattr("requorum.hosts.clients.openshift.changes._VERIFY_SECONDS", {"api": 1})
    assert host.stands_in is not None
    stand_in(host.stands_in, "master-restart", "echo 'Component api is already stopped' >&2; exit 0")
    note = mark_pending(host, "api")
    with pytest.raises(ChangeFailedError, match="before pid=100, now pid=100.*already stopped"):
        API.do(host)
    assert not os.access(note, os.X_OK), "otherwise every abort would fail on the same restart"
    note.chmod(0o700)
    with pytest.raises(ChangeFailedError):
        API.do(host)
    assert os.access(note, os.X_OK), "an earlier attempt was killed and may have started this process"


@pytest.mark.parametrize("component", openshift_facts.COMPONENTS)
def test_timeout_matches_the_announced_wait(
    host: SandboxShell, monkeypatch: pytest.MonkeyPatch, component: openshift_facts.Component
) -> None:
    monkeypatch.setattr("requorum.hosts.clients.openshift.changes._VERIFY_SECONDS", {component: 2})
    monkeypatch.setattr("requorum.hosts.clients.openshift.changes._RESTART_SECONDS", 1)
    stand_in(host.stands_in or Path(), "master-restart", "sleep 60")
    change, note, began = (
        replace(API, component=component, command=f"master-restart {component}"),
        mark_pending(host, component),
        time.monotonic(),
    )
    assert change.seconds == 3
    with pytest.raises(ChangeFailedError, match="within 2 s; found: before pid=100"):
        change.do(host)
    assert time.monotonic() - began < change.seconds + 5
    assert os.access(note, os.X_OK), "an abort must know that the restart began"


def test_api_that_writes_on_the_second_try_is_healthy(host: SandboxShell) -> None:
    """Its watch on etcd has only just started."""
    assert host.stands_in is not None
    oc = host.stands_in / "oc"
    once = f"[ -e {host.folder}/tried ] || {{ touch {host.folder}/tried; exit 1; }}"
    oc.write_text(oc.read_text().replace("*create*)", f"*create*) {once};", 1))
    note = mark_pending(host, "api")
    assert API.do(host)
    assert not note.exists()


def test_slow_oc_does_not_make_the_api_look_stale(host: SandboxShell) -> None:
    """oc first queries every API group, and one whose server is down costs each command its whole --request-timeout.

    The test uses a tenth of the real times. `get --raw` queries no group and ends after its own timeout, like a watch.
    """
    slow = """for word; do case $word in --request-timeout=*) limit=${word#*=}; limit=${limit%s};; esac; done
tenth=$((limit / 10)).$((limit % 10))
case "$*" in
*watch=true*) [ "$begun" ] || begun=yes exec timeout $tenth "$0" "$@";;
*--raw*) ;;
*) sleep $tenth;;
esac
"""
    oc = (host.stands_in or Path()) / "oc"
    oc.write_text(oc.read_text().replace('case "$*" in', f'{slow}case "$*" in', 1))
    note = mark_pending(host, "api")
    assert API.do(host)
    assert not note.exists()


def test_a_pod_in_back_off_is_started_by_its_node_service(host: SandboxShell, tmp_path: Path) -> None:
    """The API server has failed repeatedly without quorum, so master-restart finds nothing to restart."""
    tools, pid, asked = host.stands_in, tmp_path / "pid", tmp_path / "asked"
    assert tools is not None
    pid.unlink()
    stand_in(tools, "ss", f'[ ! -e {pid} ] || echo "LISTEN users:((x,pid=$(cat {pid}),fd=3))"')
    stand_in(tools, "master-restart", "echo 'Component api is already stopped' >&2; exit 0")
    restart = f'[ "$1" != restart ] || {{ echo "$2" >> {asked}; echo 300 > {pid}; }}'
    stand_in(tools, "systemctl", f"case $* in *atomic*) exit 3;; esac; {restart}")
    mark_pending(host, "api")
    (tmp_path / "pods").mkdir()
    (tmp_path / "pods/apiserver.yaml").write_text(pods.master_manifest("api", 8443))
    result = host.run(API.script().replace(PODS, str(tmp_path / "pods")), seconds=30)
    assert (result.exit, result.stdout.splitlines()[-1]) == (0, "requorum: done"), result.stderr
    assert "Restarting origin-node.service to end the back-off" in result.stdout
    assert asked.read_text() == "origin-node.service\n"


@pytest.mark.parametrize("word", ["create", "get service", "delete"])
def test_ready_api_that_cannot_write_is_not_healthy(
    host: SandboxShell, monkeypatch: pytest.MonkeyPatch, word: str
) -> None:
    assert host.stands_in is not None
    oc = host.stands_in / "oc"
    timeout = 'echo "Error from server: etcdserver: request timed out" >&2; exit 1;;'
    oc.write_text(oc.read_text().replace('case "$*" in', f'case "$*" in\n*"{word}"*) {timeout}', 1))
    note = mark_pending(host, "api")
    monkeypatch.setattr("requorum.hosts.clients.openshift.changes._VERIFY_SECONDS", {"api": 1})
    with pytest.raises(ChangeFailedError, match="with quorum: Error from server: etcdserver: request timed out"):
        API.do(host)
    assert os.access(note, os.X_OK), "it is running with the edited file"


@pytest.mark.parametrize(
    ("watch", "missing", "found"),
    [
        ("exec sleep 30", "ADDED", "no event"),
        (f"""{EVENT} ADDED '{{"probe":"of another run"}}'; exec sleep 30""", "ADDED", "of another run"),
        ("echo 'Error from server (Forbidden)' >&2; exit 1", "ADDED", r"Error from server \(Forbidden\)"),
        (f'{EVENT} ADDED "$(cat SERVICE)"; exec sleep 30', "DELETED", "no event"),
    ],
    ids=["stale", "another", "refused", "deaf"],
)
def test_api_that_writes_but_sends_no_watch_event_is_not_healthy(
    host: SandboxShell, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, watch: str, missing: str, found: str
) -> None:
    """Reads come from etcd, but watches come from the cache. The failure gives the remedy and leaves no Service behind."""
    monkeypatch.setattr("requorum.hosts.clients.openshift.changes._VERIFY_SECONDS", {"api": 1})
    oc, service = (host.stands_in or Path()) / "oc", tmp_path / "service"
    fake_watch = watch.replace("SERVICE", str(service))
    oc.write_text(oc.read_text().replace('case "$*" in', f'case "$*" in\n*watch=true*) {fake_watch};;', 1))
    note = mark_pending(host, "api")
    expected = f"as {missing} in a watch through the API of .*, within 5 s; found .*{found}"
    expected += ".*\n.*watch cache is stale.*\nmaster-restart api"
    with pytest.raises(ChangeFailedError, match=expected):
        API.do(host)
    assert note.exists()
    assert not service.exists()


def test_verification_leaves_no_watch_running(host: SandboxShell, tmp_path: Path) -> None:
    """A leftover watch would run until its timeout."""
    oc, ids = (host.stands_in or Path()) / "oc", tmp_path / "ids"
    oc.write_text(oc.read_text().replace("*watch=true*)", f"*watch=true*) echo $$ > {ids};", 1))
    mark_pending(host, "api")
    assert API.do(host)
    deadline = time.monotonic() + 5
    while (watcher := Path("/proc") / ids.read_text().strip()).exists() and time.monotonic() < deadline:
        time.sleep(0.05)
    assert not watcher.exists()


def test_sdn_pods_are_deleted_one_node_at_a_time(tmp_path: Path) -> None:
    """From 3.10 on, restarting the node service does not restart them."""
    assert RENEW_SDN in MISSED.splitlines()
    tools, typed = tmp_path / "tools", tmp_path / "typed"
    stand_in(tools, "oc", f"""echo "oc $*" >> {typed}; [ "$3" != get ] || printf 'pod/sdn-%s\\n' a b""")
    stand_in(tools, "sleep", f'echo "sleep $*" >> {typed}')
    assert LocalShell(tools).run(RENEW_SDN, seconds=10).stderr == ""
    asked, *deleted = typed.read_text().splitlines()
    assert asked.endswith("get pods -l app=sdn -o name")
    assert deleted == [line for node in "ab" for line in (f"oc -n openshift-sdn delete pod/sdn-{node}", "sleep 60")]
