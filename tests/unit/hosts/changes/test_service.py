"""The scripts that change etcd's unit, run against a fake systemctl, and their simulated effect on the facts.

The rehearsals cover a real systemd. StopEtcd's own test would see every process on this machine, so it is replaced.
"""

import subprocess
from dataclasses import replace
from pathlib import Path

import pytest

from requorum.hosts.changes import service
from requorum.hosts.changes.service import DisableEtcd, EnableEtcd, ReloadUnits, StallRestart, StartEtcd, StopEtcd
from requorum.hosts.launchers.facts.service import FENCE, FORCE
from requorum.run.change import Change, ChangeFailedError
from tests.unit.builders import (  # fmt: skip
    CRASHED,
    DEAF,
    STARTING,
    STOPPED,
    conf,
    data,
    emptied,
    facts,
    member,
    members,
    name,
    process,
    stopped,
    unit,
)
from tests.unit.local_shell import LocalShell, Said, stand_in

HOST = name(0)


def systemctl(folder: Path, script: str) -> LocalShell:
    """Return a host whose systemctl runs `script`. Commands other than queries are logged to the file `asked`."""
    asked = folder / "asked"
    asked.touch()
    stand_in(
        folder / "bin", "systemctl", f'cd {folder}; case $1 in show|is-*) ;; *) echo "$*" >> {asked};; esac\n{script}'
    )
    stand_in(folder / "bin", "journalctl", "echo the log says why")
    return LocalShell(folder / "bin")


def asked(folder: Path) -> list[str]:
    return (folder / "asked").read_text().splitlines()


RELOADS = """case "$*" in
  *DropInPaths*NeedDaemonReload*) echo "DropInPaths=/etc/a.conf $(cat seen)"; echo NeedDaemonReload=no;;
  daemon-reload) cat files > seen;;
esac"""


def test_reload_repeats_until_systemd_lists_the_drop_in(tmp_path: Path) -> None:
    shell = systemctl(tmp_path, RELOADS)
    (tmp_path / "seen").touch()
    (tmp_path / "files").write_text(FENCE)
    change = ReloadUnits(HOST, FENCE, present=True)
    assert change.do(shell)
    assert not change.do(shell)
    (tmp_path / "files").write_text("")
    change = ReloadUnits(HOST, FENCE, present=False)
    assert change.do(shell)
    assert not change.do(shell)
    assert asked(tmp_path) == ["daemon-reload", "daemon-reload"]


def test_drop_in_with_a_longer_name_does_not_match(tmp_path: Path) -> None:
    shell = systemctl(tmp_path, RELOADS)
    (tmp_path / "seen").write_text(f"{FENCE}.conf /x{FENCE}")
    (tmp_path / "files").touch()
    assert not ReloadUnits(HOST, FENCE, present=False).do(shell)


def test_a_masked_unit_is_fenced_by_the_file_alone(tmp_path: Path) -> None:
    shell = systemctl(tmp_path, "echo NeedDaemonReload=no; echo DropInPaths=; echo LoadState=masked")
    assert not ReloadUnits(HOST, FENCE, present=True).do(shell)
    masked = unit(STOPPED, load="masked")
    assert not masked.fence_active
    assert replace(masked, fence_file=True).fence_active
    assert not replace(masked, fence_file=True, force_file=True).fence_active
    assert not replace(unit(STOPPED), fence_file=True).fence_active


def test_unloaded_files_cause_a_reload(tmp_path: Path) -> None:
    shell = systemctl(
        tmp_path,
        f"""case "$*" in
  show*) [ -e read ] && echo NeedDaemonReload=no || echo NeedDaemonReload=yes; echo DropInPaths={FENCE};;
  daemon-reload) touch read;;
esac""",
    )
    assert ReloadUnits(HOST, FENCE, present=True).do(shell)


STARTS = """case $1 in
  show) echo ActiveState=$(cat state);;
  start) [ $2 = --no-block ] || exit 1  # the job ends when etcd exits, and systemd may restart it
    echo activating > state; ( sleep 0.3; echo {end} > state ) >/dev/null 2>&1 & ;;
esac"""
START = ["reset-failed etcd.service", "start --no-block etcd.service", "start etcd.service"]


def test_start_waits_until_etcd_is_ready(tmp_path: Path) -> None:
    (tmp_path / "state").write_text("inactive")
    shell = systemctl(tmp_path, STARTS.replace("{end}", "active"))
    assert StartEtcd(HOST).do(shell)
    assert asked(tmp_path) == START
    assert not StartEtcd(HOST).do(shell)


def test_start_waits_on_the_job_instead_of_polling(tmp_path: Path) -> None:
    (tmp_path / "state").write_text("inactive")
    job = """case "$*" in
  show*) cat state >> seen; echo ActiveState=$(cat state);;
  'start --no-block'*) echo activating > state;;
  start*) echo active > state;;
esac"""
    assert StartEtcd(HOST).do(systemctl(tmp_path, job))
    assert "activating" not in (tmp_path / "seen").read_text()


def test_hanging_job_does_not_outlast_the_deadline(tmp_path: Path) -> None:
    job = 'case "$*" in show*) echo ActiveState=activating;; "start etcd.service") exec sleep 600;; esac'
    with pytest.raises(ChangeFailedError, match="the log says why"):
        StartEtcd(HOST, patience=1).do(systemctl(tmp_path, job))


@pytest.mark.parametrize("end", ["active", "failed"])
def test_successful_start_removes_the_force_and_the_fence(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, end: str
) -> None:
    """A crash must not force again, even if the run dies. After a failed start, a reboot must leave etcd stopped."""
    left = [tmp_path / name for name in ("force.env", "etcd.service.d/force.conf", "etcd.service.d/z", "copies/1")]
    left[1].parent.mkdir()
    left[3].parent.mkdir()
    for path in left:
        path.touch()
    monkeypatch.setattr(service, "ENVIRONMENT", str(left[0]))
    monkeypatch.setattr(service.RuntimeFacts, "force", str(left[1]))  # type: ignore[attr-defined]
    monkeypatch.setattr(service, "last_drop_in", lambda _: left[2])
    monkeypatch.setattr(service, "COPIES", str(left[3].parent))
    (tmp_path / "state").write_text("inactive")
    shell = systemctl(tmp_path, STARTS.replace("{end}", end))
    stand_in(tmp_path / "bin", "sync", f'echo "sync $*" >> {tmp_path}/asked')
    if end == "active":
        assert StartEtcd(HOST).do(shell)
    else:
        with pytest.raises(ChangeFailedError):
            StartEtcd(HOST).do(shell)
    assert [path.exists() for path in left] == [end == "failed"] * 4
    on_disk = [f"sync {left[1].parent} {tmp_path}", "daemon-reload"]
    assert asked(tmp_path) == START + on_disk * (end == "active"), "a power loss would bring the fence back"
    assert left[1].parent.exists() == (end == "failed")


def test_failed_start_shows_the_log(tmp_path: Path) -> None:
    (tmp_path / "state").write_text("inactive")
    with pytest.raises(ChangeFailedError, match="the log says why"):
        StartEtcd(HOST).do(systemctl(tmp_path, STARTS.replace("{end}", "failed")))


def test_hanging_start_ends_at_its_deadline(tmp_path: Path) -> None:
    """Without a quorum, the unit stays in `activating` forever."""
    (tmp_path / "state").write_text("inactive")
    with pytest.raises(ChangeFailedError, match="the log says why"):
        StartEtcd(HOST, patience=1).do(systemctl(tmp_path, STARTS.replace("{end}", "activating")))


@pytest.mark.parametrize(("arriving", "succeeds"), [("$((polls * 2))M", True), ("2M", False)], ids=["grows", "stalls"])
def test_a_joiner_gets_more_time_while_its_database_grows(tmp_path: Path, arriving: str, succeeds: bool) -> None:
    """The fake is ready after 50 polls, which take more than twice the start's patience."""
    (tmp_path / "snap").mkdir()
    job = f"""case $1 in show)
  echo >> polls; polls=$(wc -l < polls); truncate -s {arriving} snap/tmp1
  if [ $polls -gt 50 ]; then echo ActiveState=active; else echo ActiveState=activating; fi;;
esac"""
    start, shell = StartEtcd(HOST, patience=2, receives_in=str(tmp_path / "snap")), systemctl(tmp_path, job)
    if succeeds:
        assert start.do(shell)
    else:
        with pytest.raises(ChangeFailedError, match="the log says why"):
            start.do(shell)


STALLS = """case $1 in
  show) echo "ActiveState=$(cat state)";;
  stop) [ ! -e cannot-stop ] && touch stopped && echo inactive > state;;
  start) if [ -e stopped ]; then cp restarted state
    elif [ $2 = --no-block ]; then echo activating > state
    else echo active > state; fi;;
esac"""
"""A fake learner that becomes ready if its start job is waited for. After a restart, its state is that in `restarted`."""


@pytest.fixture
def learner(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> StartEtcd:
    """Return the start of a fake learner, which serves clients only if the file `serves` exists."""
    monkeypatch.setattr(service, "IS_RUNNING", f"etcd_lives() {{ grep -q ^activ {tmp_path}/state; }}\n")
    monkeypatch.setattr(service, "WATCH_LOG", service.WATCH_LOG + service.IS_RUNNING)
    monkeypatch.setattr(service, "SERVES", f"serves() {{ [ -e {tmp_path}/serves ]; }}\n")
    monkeypatch.setattr(service, "_SNAPSHOT_SECONDS", 0)
    (tmp_path / "state").write_text("inactive")
    (tmp_path / "restarted").write_text("active")
    return StartEtcd(HOST, if_stalled=StallRestart(str(tmp_path), (StopEtcd(HOST),)))


@pytest.mark.parametrize(
    ("files", "stops"),
    [(["1.snap"], 1), (["1.snap", "serves"], 0), (["1.snap", "1.snap.db"], 0), ([], 0)],
    ids=["stalled", "serving", "snapshot half stored", "no snapshot"],
)
def test_only_a_stalled_learner_is_restarted(learner: StartEtcd, tmp_path: Path, files: list[str], stops: int) -> None:
    for file in files:
        (tmp_path / file).touch()
    assert learner.do(systemctl(tmp_path, STALLS))
    assert asked(tmp_path).count("stop --no-block etcd.service") == stops
    assert not learner.do(systemctl(tmp_path, STALLS))


@pytest.mark.parametrize(("file", "error"), [("restarted", "the log says why"), ("cannot-stop", "did not take effect")])
def test_a_failed_restart_fails_the_start(learner: StartEtcd, tmp_path: Path, file: str, error: str) -> None:
    (tmp_path / "1.snap").touch()
    (tmp_path / file).write_text("failed")
    with pytest.raises(ChangeFailedError, match=error):
        learner.do(systemctl(tmp_path, STALLS))
    assert asked(tmp_path).count("stop --no-block etcd.service") == 1


def test_activating_is_not_active(tmp_path: Path) -> None:
    (tmp_path / "state").write_text("activating")
    assert StartEtcd(HOST).do(systemctl(tmp_path, STARTS.replace("{end}", "active")))


@pytest.mark.parametrize("end", ["active", "failed", "killed"])
def test_start_timeout_of_systemd_is_extended(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, end: str) -> None:
    """A joiner that receives gigabytes needs more than 90 s, after which systemd would kill and restart it."""
    monkeypatch.setattr(service, "DROP_INS", str(tmp_path / "units"))
    (tmp_path / "state").write_text("inactive")
    units = f"[ $1 != start ] || cat {tmp_path}/units/etcd.service.d/*.conf > limit\n"
    killed = "kill $PPID; " if end == "killed" else ""
    shell = systemctl(tmp_path, units + STARTS.replace("echo {end}", f"{killed}echo {end}"))
    if end == "active":
        assert StartEtcd(HOST, patience=300).do(shell)
    else:
        with pytest.raises(ChangeFailedError):
            StartEtcd(HOST, patience=300).do(shell)
    assert (tmp_path / "limit").read_text() == "[Service]\nTimeoutStartSec=300\n"
    assert list((tmp_path / "units").iterdir()) == []
    assert asked(tmp_path) == ["daemon-reload", *START, "daemon-reload"]


STOPS = """case $1 in
  show) echo ActiveState=$(cat state); echo SubState=stop-sigterm;;
  stop) [ "$2" = --no-block ] || sleep 60;;  # the unit's own TimeoutStopSec, which can be infinity
  kill) [ -e immortal ] || echo failed > state;;
esac"""
SOCKETS = """State    Recv-Q Send-Q Local Address:Port  Peer Address:Port Process
ESTAB    0 0    10.0.0.1:35316 10.0.0.1:2379  users:(("etcd",pid=26,fd=24)) timer:(keepalive,2.140ms,0)
ESTAB    0 126  10.0.0.1:50866 10.0.0.2:2380  users:(("etcd",pid=26,fd=21)) timer:(on,4.472ms,5)
ESTAB    0 90   10.0.0.1:50868 10.0.0.3:2380  users:(("etcd",pid=26,fd=22)) timer:(on,190ms,0)
SYN-SENT 0 1    10.0.0.1:44860 10.0.0.3:2380  users:(("etcd",pid=26,fd=23)) timer:(on,704ms,2)
SYN-SENT 0 1    10.0.0.1:44862 10.0.0.2:2380  users:(("etcd",pid=26,fd=24)) timer:(on,704ms,0)
SYN-SENT 0 1    10.0.0.1:44864 10.0.0.22:2380 users:(("etcd",pid=26,fd=25)) timer:(on,704ms,0)
ESTAB    0 90   10.0.0.1:50870 10.0.0.2:2380  users:(("etcd",pid=26,fd=26)) timer:(on,190ms,0)
ESTAB    0 2086 [::1]:2380     [::2]:46716    users:(("etcd",pid=26,fd=16)) timer:(on,888ms,10)
ESTAB    0 44   10.0.0.1:22    10.0.0.9:37772 users:(("sshd",pid=52,fd=4)) timer:(on,888ms,7)
FIN-WAIT-1 0 25 10.0.0.1:57810 10.0.0.3:2380  timer:(on,5.496ms,5)"""
STALLED = [
    "src 10.0.0.1:50866 dst 10.0.0.2:2380",
    "src 10.0.0.1:44860 dst 10.0.0.3:2380",
    "src 10.0.0.1:44862 dst 10.0.0.2:2380",
    "src [::1]:2380 dst [::2]:46716",
]


def stopping(folder: Path, change: StopEtcd, *, ss: str) -> Said:
    """Run the stop script on a host whose etcd exits only after `ss` or a kill acts."""
    shell = systemctl(folder, STOPS)
    (folder / "state").write_text("deactivating")
    (folder / "sockets").write_text(SOCKETS)
    stand_in(folder / "bin", "ss", f"cd {folder}; {ss}")
    stand_in(folder / "bin", "is_own_etcd", '[ "$1" = /proc/26 ]')  # The change's own test defines this function.
    return shell.run(f"holds() {{ ! grep -q deact {folder}/state; }}\nact() {{\n{change.act()}\n}}\nact", seconds=30)


def test_stop_closes_only_stalled_connections(tmp_path: Path) -> None:
    cuts = 'case $1 in -K*) shift; echo "$*" >> cut; echo "0 1 $2 $4"; echo inactive > state;; *) cat sockets;; esac'
    result = stopping(tmp_path, StopEtcd(HOST), ss=cuts)
    assert (result.exit, result.stderr) == (0, "")
    assert (tmp_path / "cut").read_text().splitlines() == STALLED
    assert result.stdout.splitlines() == [
        "closed stalled connection: 10.0.0.1:50866 10.0.0.2:2380",
        "closed stalled connection: [::1]:2380 [::2]:46716",
    ]
    assert asked(tmp_path) == ["stop --no-block etcd.service"]


@pytest.mark.parametrize("ss", ["exit 1", "case $1 in -K*) ;; *) cat sockets;; esac"], ids=["no ss", "an old kernel"])
def test_etcd_that_does_not_exit_is_killed(tmp_path: Path, ss: str) -> None:
    result = stopping(tmp_path, StopEtcd(HOST, patience=1), ss=ss)
    assert (result.exit, result.stderr) == (0, "")
    assert result.stdout == "etcd is still running 1 s after SIGTERM. Sending SIGKILL.\n"
    assert asked(tmp_path) == ["stop --no-block etcd.service", "kill -s KILL etcd.service"]


def test_unkillable_etcd_fails_at_the_deadline(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(service, "_KILL_SECONDS", 1)
    (tmp_path / "immortal").touch()
    result = stopping(tmp_path, StopEtcd(HOST, patience=1), ss="exit 1")
    assert result.exit == 1
    assert "etcd.service or an etcd process is still running 2 s after SIGTERM:" in result.stderr
    assert "ActiveState=deactivating SubState=stop-sigterm" in result.stderr
    assert "Stop an etcd outside the unit by hand." in result.stderr


def test_stop_refused_by_systemd_fails_at_once(tmp_path: Path) -> None:
    shell = systemctl(tmp_path, "echo no such unit >&2; exit 5")
    result = shell.run(f"holds() {{ return 1; }}\nact() {{\n{StopEtcd(HOST).act()}\n}}\nact", seconds=30)
    assert (result.exit, result.stderr) == (1, "no such unit\n")


def test_disable(tmp_path: Path) -> None:
    shell = systemctl(tmp_path, "case $1 in is-enabled) [ ! -e off ];; disable) touch off;; esac")
    assert DisableEtcd(HOST).do(shell)
    assert not DisableEtcd(HOST).do(shell)
    assert asked(tmp_path) == ["disable etcd.service"]


def test_enable(tmp_path: Path) -> None:
    shell = systemctl(tmp_path, "case $1 in is-enabled) [ -e on ];; enable) touch on;; esac")
    assert EnableEtcd(HOST).do(shell)
    assert not EnableEtcd(HOST).do(shell)
    assert asked(tmp_path) == ["enable etcd.service"]


@pytest.mark.parametrize("change", [StopEtcd(HOST), StartEtcd(HOST), EnableEtcd(HOST), ReloadUnits(HOST, FORCE, True)])
def test_every_script_is_valid_bash(change: Change) -> None:
    done = subprocess.run(["bash", "-n"], input=change.script(), text=True, capture_output=True, check=False)
    assert (done.returncode, done.stderr) == (0, "")
    assert "etcd" in change.describe() or "daemon-reload" in change.describe()


def test_simulated_stop_leaves_nothing_running() -> None:
    found = StopEtcd(HOST).after(facts(0, unit=unit(fenced=True)))
    assert (found.unit.active, found.processes, found.fenced) == ("inactive", (), True)
    assert StopEtcd(HOST).after(facts(0, unit=unit(CRASHED))).unit.active == "failed"
    waiting = StopEtcd(HOST).after(facts(0, unit=unit("activating/auto-restart"), processes=()))
    assert waiting.unit.active == "inactive"


def test_simulated_reload_updates_the_drop_ins() -> None:
    fenced = ReloadUnits(HOST, FENCE, True).after(facts(0))
    assert fenced.unit.fenced
    assert ReloadUnits(HOST, FENCE, False).after(fenced) == facts(0)


def test_simulated_plain_start_is_not_forced() -> None:
    found = StartEtcd(HOST).after(facts(0, unit=unit(STOPPED)))
    assert (found.unit.active, found.forced, len(found.processes)) == ("active", False, 1)
    assert StartEtcd(HOST).after(facts(0, unit=unit(STARTING))).unit.active == "active"


def test_previously_forced_survivor_starts_alone() -> None:
    found = StartEtcd(name(0)).after(stopped(0, data(0, members(0))))
    assert [m.name for m in found.members] == ["m0"]
    assert StartEtcd(name(0)).after(stopped(0)).api.members is None


def test_simulated_forced_start_leaves_one_member() -> None:
    old = facts(0, unit=unit(STOPPED, forced=True), data=data(0), conf=conf(0))
    found = StartEtcd(HOST).after(old)
    assert found.forced
    assert found.members == members(0)
    assert found.member_id == member(0).id
    assert found.api.is_healthy


def test_running_etcd_keeps_its_process() -> None:
    running = facts(0, processes=(process(started=77),))
    assert StartEtcd(HOST).after(running) == running


def test_simulated_forced_start_without_data_lists_no_members() -> None:
    assert StartEtcd(HOST).after(facts(0, unit=unit(STOPPED, forced=True))).api == DEAF


def test_simulated_enable_starts_etcd_at_boot() -> None:
    assert EnableEtcd(HOST).after(facts(0, unit=unit(file_state="disabled"))).unit.file_state == "enabled"
    assert EnableEtcd(HOST).after(emptied(0)) == emptied(0)


@pytest.mark.parametrize(
    ("written", "during"),
    [
        ("ExecStart=podman run \\\n# why\n--pull newer etcd", "ExecStart=podman run  --pull=missing etcd"),
        ("ExecStart=sh -c 'docker run --pull=\"always\" etcd'", "ExecStart=sh -c 'docker run --pull=missing etcd'"),
        ("ExecStartPre=-/usr/bin/docker pull etcd\nExecStart=a", "ExecStartPre=-/bin/true etcd\nExecStart=a"),
        ("ExecStartPre=/opt/docker-27/docker pull etcd\nExecStart=a", "ExecStartPre=/bin/true etcd\nExecStart=a"),
        ("# ExecStartPre=docker pull etcd\nExecStart=docker run --pull=never etcd", ""),
    ],
)
def test_a_start_does_not_pull(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, written: str, during: str) -> None:
    monkeypatch.setattr(service, "DROP_INS", str(tmp_path / "units"))
    (tmp_path / "state").write_text("inactive")
    (tmp_path / "unit").write_text(f"[Service]\n{written}\n")
    units = "[ $1 != cat ] || exec cat unit\n[ $1 != start ] || cat units/*/*.conf > during\n"
    assert StartEtcd(HOST, keeps_image=True).do(systemctl(tmp_path, units + STARTS.replace("{end}", "active")))
    assert (tmp_path / "during").read_text() == (during and f"[Service]\nExecStartPre=\nExecStart=\n{during}\n")
    assert list(tmp_path.glob("units/*")) == []
