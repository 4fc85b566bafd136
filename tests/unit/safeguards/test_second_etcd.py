"""Hazard: another application runs an etcd on the same hosts, with its own unit, ports and data directory.

It must never be adopted, signalled or waited for. tests/real_etcd/test_guard.py shows that for the guard, with real etcd.
"""

import re
import shlex
import subprocess

import pytest

from requorum.hosts.changes.service import CLOSE_STALLED
from requorum.hosts.launchers.facts.process import IS_RUNNING
from requorum.hosts.runtimes.static_pod.changes import MEMBER_POD_PROCESSES
from requorum.remote.script import exports
from tests.unit.safeguards import fake_hosts
from tests.unit.safeguards.deployments import DEPLOYMENTS
from tests.unit.safeguards.fake_hosts import FakeHosts, FakeRemote
from tests.unit.safeguards.hazards import CURRENT, LOST_QUORUM, failing
from tests.unit.safeguards.launchers import LAUNCHERS, PID, SCRIPT, Launcher
from tests.unit.safeguards.situation import Situation

CANNOT_ARISE = {
    "statefulset": "Each member has a pod of its own, in which no other process is visible.",
    "k3s": "Requorum signals nothing there. Its advice names the server's unit, and etcd's configuration file.",
}
UNITS = {
    "service": "etcd.service",
    "container": "etcd.service",
    "compose": "docker.service",
    "data-only": "supervisor.service",
    "data-only-container": "docker.service",
    "kubeadm": "kubelet.service",
}
"""What the inventory names as the member's unit."""
OTHER_PID = 77
OTHER_SETTINGS = {
    "name": "queue",
    "data-dir": "/srv/queue",
    "listen-peer-urls": "http://0.0.0.0:2382",
    "listen-client-urls": "http://0.0.0.0:2383",
    "initial-advertise-peer-urls": "http://queue:2382",
    "advertise-client-urls": "http://queue:2383",
}
OTHER_ARGV = ["/usr/bin/etcd", *(f"--{name}={value}" for name, value in OTHER_SETTINGS.items())]
OTHER_GROUP = "/system.slice/queue.service"


class RemoteWithQueue(FakeRemote):
    def _discover(self):
        *lines, end = super()._discover()
        launcher = self._launcher
        launcher.files["/etc/systemd/system/queue.service"] = f"[Service]\nExecStart={shlex.join(OTHER_ARGV)}\n"
        unit = launcher._describe_unit("queue.service", "notify", "active")
        return [*lines, f"process={OTHER_PID} {OTHER_GROUP}", *unit, end]

    def _answer_question(self, words):
        answers = super()._answer_question(words)
        if words == ["show_process", str(OTHER_PID)]:
            answers[f"arguments {OTHER_PID}"] = "".join(f"{word}\1" for word in OTHER_ARGV)
            answers[f"on-host {OTHER_PID}"] = "yes"
        return answers


class RecordingHosts(FakeHosts):
    def read_plan(self, run):
        self.reached = run.reached
        return super().read_plan(run)


def survey(deployment, tmp_path, monkeypatch, remote=RemoteWithQueue, **keys):
    """Return the facts of a recovery from lost quorum that was not refused."""
    monkeypatch.setattr(fake_hosts, "FakeRemote", remote)
    cluster = RecordingHosts(deployment, Situation(LOST_QUORUM, keys=keys), tmp_path, monkeypatch)
    result = cluster.recover()
    assert result.plan, result
    return cluster.reached


def add_process(proc, pid, argv, *, group="/", variables=(), network="host", root="/"):
    process = proc / str(pid)
    (process / "ns").mkdir(parents=True)
    (proc / network).mkdir(exist_ok=True)
    (process / "ns/net").symlink_to(proc / network)
    (process / "root").symlink_to(root)
    (process / "comm").write_text("etcd\n")
    (process / "cmdline").write_text("".join(f"{word}\0" for word in argv))
    (process / "environ").write_text("".join(f"{word}\0" for word in variables))
    (process / "cgroup").write_text(f"0::{group}\n")


def run_on(proc, variables, script):
    text = f"{exports(variables)}{IS_RUNNING}{script}".replace("/proc/", f"{proc}/")
    return subprocess.run(["bash", "-c", text], capture_output=True, text=True, check=False).stdout.split()


def test_every_deployment_is_covered():
    assert {*LAUNCHERS, *CANNOT_ARISE} == set(DEPLOYMENTS)


@pytest.mark.parametrize("deployment", LAUNCHERS)
def test_only_the_member_is_adopted_signalled_or_cut_off(deployment, tmp_path, monkeypatch):
    keys = {"unit": UNITS[deployment]} if deployment in UNITS else {}
    reached = survey(deployment, tmp_path, monkeypatch, **keys)
    launcher = LAUNCHERS[deployment]("etcd-0", Situation(LOST_QUORUM))
    assert {facts.conf.data_dir for facts in reached.values()} == {launcher.host_dir}

    proc = tmp_path / "proc"
    image = tmp_path / "image"
    image.mkdir()
    (image / "etcd.yml").write_text("".join(f'{name}: "{value}"\n' for name, value in OTHER_SETTINGS.items()))
    own = list(map("=".join, launcher.environment.items()))
    other = [f"ETCD_{name.upper().replace('-', '_')}={value}" for name, value in OTHER_SETTINGS.items()]
    add_process(proc, "self", [])
    (proc / "self/comm").unlink()
    add_process(proc, PID, launcher.argv, group=launcher.cgroup, variables=own, root=image)
    add_process(proc, OTHER_PID, OTHER_ARGV, group=OTHER_GROUP)
    add_process(proc, 78, ["etcd"], group="/kubepods.slice/a", variables=other, root=image)
    add_process(proc, 79, ["etcd", "--config-file", "/etcd.yml"], group="/kubepods.slice/b", root=image)
    variables = reached["etcd-0"].variables
    pids = f"{PID} {OTHER_PID} 78 79"

    assert run_on(proc, variables, f"for pid in {pids}; do ! is_own_etcd /proc/$pid || echo $pid; done") == [str(PID)]
    sockets = f"""ss() {{
        [ $1 != -Ktn ] || {{ echo "$5" >&3; return; }}
        for pid in {pids}; do echo "ESTAB 0 9 here $pid users:((\\"etcd\\",pid=$pid,fd=9)) timer:(on,1s,3)"; done
    }}"""
    assert run_on(proc, variables, f"{sockets}{CLOSE_STALLED}close_stalled 3>&1") == [str(PID)]
    if deployment in ("kubeadm", "openshift"):
        add_process(proc, 80, launcher.argv, variables=own)  # It was started by hand, outside any pod.
        signalled = {"kubeadm": "pod_processes 2380", "openshift": "member_pod_processes"}[deployment]
        assert run_on(proc, variables, MEMBER_POD_PROCESSES + signalled) == [str(PID)]


@pytest.mark.parametrize("deployment", UNITS)
@pytest.mark.parametrize("members", [LOST_QUORUM, (failing(CURRENT),) * 3], ids=["one runs", "none runs"])
def test_the_other_unit_is_not_taken_for_a_member_that_the_inventory_does_not_name(
    deployment, members, tmp_path, monkeypatch
):
    monkeypatch.setattr(fake_hosts, "FakeRemote", RemoteWithQueue)
    [error] = FakeHosts(deployment, Situation(members), tmp_path, monkeypatch).recover().errors
    assert "unit-ambiguous" in error
    assert UNITS[deployment] in error


@pytest.mark.parametrize("deployment", ["kubeadm", "openshift"])
def test_the_advice_to_end_a_pod_matches_only_the_member(deployment, tmp_path, monkeypatch):
    facts = survey(deployment, tmp_path, monkeypatch, FakeRemote)["etcd-0"]
    words = shlex.split(facts.advisor.keep_stopped_command(facts))
    option, pattern = words[words.index("pkill") + 1 :][:2]
    matches = {"-f": re.search, "-xf": re.fullmatch}[option]
    assert matches(pattern, " ".join(facts.processes[0].argv) if deployment == "kubeadm" else "etcd")
    assert not matches(pattern, " ".join(OTHER_ARGV))
    assert not matches(pattern, "etcd --data-dir=/var/lib/etcd-events")


@pytest.mark.parametrize("changed", ["data-dir", "listen-peer-urls", "listen-client-urls"])
def test_an_etcd_with_the_members_data_or_one_of_its_ports_still_counts(changed, tmp_path):
    own = {"data-dir": "/data", "listen-peer-urls": "http://a:2380", "listen-client-urls": "http://a:1,http://a:2379"}
    settings = OTHER_SETTINGS | {changed: own[changed]}
    add_process(tmp_path, "self", [])
    add_process(tmp_path, 1, ["etcd", *(f"--{name}={value}" for name, value in settings.items())])
    variables = {"etcd_unit": "etcd.service", "etcd_data_dir": "/data", "etcd_ports": "2379 2380"}
    assert run_on(tmp_path, variables, "is_own_etcd /proc/1 && echo own") == ["own"]


class StartScript(Launcher):
    """A script that the inventory names, and whose text does not show the settings."""

    cgroup = "/user.slice/session-1.scope"

    def install(self):
        self.files[SCRIPT] = "#!/bin/sh\nexec /usr/bin/etcd $(cat /opt/etcd/flags)\n"

    def discover(self):
        return []

    def describe_state(self):
        state = self._report_state(failing=("inactive", "dead"))
        return ["Runtime=data-only ", "FragmentPath=", f"Fence={self.host_dir}/proxy", *state]

    def answer(self, words):
        return {} if words[0] in ("ask_units", "ask_processes", "ask_supervisors", "show_account") else None


class EmptiedRemoteWithQueue(RemoteWithQueue):
    """Only the other application's etcd runs there, and only it has data."""

    def run(self, script, **options):
        if script.startswith("#: look for an etcd that keeps running"):
            is_running = f"process={OTHER_PID}" in str(self._discover())
            return fake_hosts.Result(script, int(not is_running or "=queue.service" in script), "", "", 1)
        return super().run(script, **options)

    def _answer(self, script):
        if script.startswith("#: search for etcd's data"):
            if f"process={OTHER_PID}" not in str(self._discover()):
                return "searched=yes\n"
            return "file=/srv/queue/member/wal/0000000000000000-0000000000000000.wal\nsearched=yes\n"
        return super()._answer(script)


@pytest.mark.parametrize("program", ["/usr/bin/etcd", "/opt/queue/etcd-v3.5"])
def test_an_emptied_host_does_not_take_its_settings_from_the_other_etcd(program, tmp_path, monkeypatch):
    monkeypatch.setitem(globals(), "OTHER_ARGV", [program, *OTHER_ARGV[1:]])
    monkeypatch.setitem(LAUNCHERS, "data-only", StartScript)
    keys = {"start_command": SCRIPT, "stop_command": "kill $(cat /run/etcd.pid)"}
    reached = survey("data-only", tmp_path, monkeypatch, EmptiedRemoteWithQueue, **keys)
    assert list(reached) == ["etcd-0"]
    assert (reached["etcd-0"].conf.data_dir, reached["etcd-0"].neighbours) == ("/var/lib/etcd", ("queue.service",))


class RemoteWithQueueInSession(EmptiedRemoteWithQueue):
    """Only on etcd-2, someone has started the other etcd by hand. No unit shows whose it is."""

    def _discover(self):
        *lines, end = FakeRemote._discover(self)
        if self.name == "etcd-2":
            lines.append(f"process={OTHER_PID} /user.slice/session-9.scope")
        return [*lines, end]


def test_an_etcd_that_the_other_members_do_not_list_is_not_taken_for_the_member(tmp_path, monkeypatch):
    argv = [word.replace("//queue", "//etcd-2.peers") for word in OTHER_ARGV]
    monkeypatch.setitem(globals(), "OTHER_ARGV", argv)
    monkeypatch.setitem(LAUNCHERS, "data-only", StartScript)
    monkeypatch.setattr(fake_hosts, "FakeRemote", RemoteWithQueueInSession)
    keys = {"start_command": SCRIPT, "stop_command": "kill $(cat /run/etcd.pid)"}
    result = FakeHosts("data-only", Situation(LOST_QUORUM, keys=keys), tmp_path, monkeypatch).recover()
    assert result.plan is None
    assert not result.advised
    assert "settings-unknown" in str(result.errors)
    assert "/srv/queue" not in str(result.errors)
