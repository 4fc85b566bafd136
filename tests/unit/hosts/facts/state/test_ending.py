"""How etcd ended, and what is said about it. The outputs are written in the formats of systemd, Docker and containerd."""

from dataclasses import replace
from datetime import UTC, datetime
from types import SimpleNamespace

import pytest

from requorum.hosts.diagnosis.ending import causes_of, describe_ending, describe_state, hints_of, remedy_for
from requorum.hosts.diagnosis.preflight.start_failures import check_ownership
from requorum.hosts.facts.state.ending import COMMAND, Ending, describe_starter, parse
from requorum.hosts.launchers.containers import manifest
from requorum.hosts.launchers.containers.pod import Pod
from requorum.hosts.plugin.steps import with_recurring_causes
from requorum.hosts.procedures.start.procedure import StartRepair
from requorum.offline.logs.causes import REMEDIES
from requorum.offline.logs.situations import SITUATIONS
from requorum.plugin.steps.failure import Failure
from tests.unit.builders import CRASHED, machine, stopped, unit
from tests.unit.hosts.diagnosis.verdict.stopped_members import run_for
from tests.unit.local_shell import LocalShell, stand_in
from tests.unit.pods import container_unit, pod_unit

T0 = 1_800_000_000
START = "systemd[1]: Starting etcd.service - Etcd Server..."
LOADED = 'etcd[7]: {"level":"info","msg":"serving peer traffic"}'
KILLED = "systemd[1]: etcd.service: Main process exited, code=killed, status=9/KILL"
EXITED = "systemd[1]: etcd.service: Main process exited, code=exited, status=2/INVALIDARGUMENT"
FLAG = "etcd[7]: flag provided but not defined: -gone"
DENIED = 'etcd[7]: {"level":"fatal","msg":"discovery failed","error":"open /certs/peer.key: permission denied"}'
POD = """
spec:
  containers:
  - name: etcd
    command: [etcd]
    resources: {limits: {memory: 512Mi}}
    startupProbe: {failureThreshold: 4, periodSeconds: 10}
"""


def read(*log, more=(), now=0):
    """Parse a log with one line per second."""
    timed = [f"{datetime.fromtimestamp(T0 + at, UTC):%FT%T%z} a {line}" for at, line in enumerate(log)]
    return parse("\n".join([*timed, *more, f"now={T0 + (now or len(log) or 60)}"]))


def ended(ending, **more):
    return replace(stopped(0), ending=ending, **more)


def test_a_crash_loop_is_seen_while_etcd_is_running():
    log = [START, KILLED] * 3 + [START]
    more = ["ExecMainCode=0", "Result=success", "MemoryMax=67108864", "MemoryLimit=infinity", "lives=yes"]
    assert read(*log, more=more) == Ending(T0 + 5, 1, signal="KILL", times=3, is_restarted=True, memory_limit=2**26)
    assert read(*log, more=more, now=100) is None


def test_ends_from_before_the_clock_was_set_back_are_ignored():
    assert read(*[START, EXITED] * 3).times == 3
    assert read(*[START, EXITED] * 3, now=-36_000) is None


def test_systemd_219_has_other_words_and_no_limit_is_a_large_number():
    log = [
        "systemd[1]: Starting Etcd Server...",
        KILLED.replace("Main", "main"),
        "kernel: Killed process 7 (etcd) total-vm",
    ]
    found = read(*log, more=["MemoryLimit=18446744073709551615"])
    assert (found.signal, found.result, found.memory_limit) == ("KILL", "oom-kill", 0)
    assert read(START, "systemd[1]: etcd.service start operation timed out. Terminating.").result == "timeout"


@pytest.mark.parametrize(
    "since",
    [
        [START, LOADED, "systemd[1]: Stopped etcd.service - Etcd Server."],
        [START, LOADED, "systemd[1]: Stopping etcd.service - Etcd Server...", KILLED],
    ],
    ids=["stopped", "killed by a stop"],
)
def test_a_failure_is_forgotten_once_etcd_has_run_and_was_stopped(since):
    assert read(START, FLAG, EXITED, *since) is None


@pytest.mark.parametrize("error", [FLAG, "sh[7]: the licence server said no"])
def test_the_error_is_found_before_a_usage_text_and_only_equal_ends_are_counted(error):
    run = [START, error, "etcd[7]: Usage:", "etcd[7]: --log-level: warn, error, panic or fatal", EXITED]
    found = read(START, DENIED, EXITED, *run, *run)
    assert (found.status, found.errors, found.times) == (2, (error.partition(": ")[2],), 2)


def test_errors_are_redacted():
    assert "hunter2" not in read(START, "sh[7]: ETCD_ROOT_PASSWORD=hunter2 was rejected", EXITED).errors[0]


def test_a_failed_helper_is_not_called_etcd():
    found = read(START, "systemd[1]: etcd.service: Control process exited, code=exited, status=1/FAILURE")
    assert "a command that its unit runs" in describe_ending(ended(found))


def test_the_properties_tell_of_an_end_that_the_journal_lacks():
    more = ["ExecMainCode=1", "ExecMainStatus=0", "Result=success", "ExecMainExitTimestamp=Fri 2027-01-15 08:00:01 UTC"]
    assert read("systemd[1]: Started etcd.service - Etcd Server.", more=more).status == 0


def test_a_start_that_systemd_refuses_does_not_hide_the_end_before_it():
    more = [
        "ExecMainCode=1",
        "ExecMainStatus=2",
        "Result=start-limit",
        "ExecMainExitTimestamp=Fri 2027-01-15 08:00:02 UTC",
    ]
    refused = [
        f"2027-01-15T08:00:02+0000 a {line}" for line in (START, "systemd[1]: start request repeated too quickly")
    ]
    assert read(START, FLAG, EXITED, more=[*refused, *more]).errors == ("flag provided but not defined: -gone",)


@pytest.mark.parametrize("offset", [0.01, -0.01])
def test_with_systemd_219_an_edit_is_ordered_within_the_second_of_the_start(tmp_path, offset):
    (conf := tmp_path / "etcd.conf").touch()
    at = datetime.fromtimestamp(conf.stat().st_ctime + offset, UTC)
    log = ["-- Logs begin at Thu 2026-01-01 --", *(f"{at:%b %d %T.%f} a {line}" for line in (START, FLAG, EXITED))]
    (tmp_path / "journal").write_text("\n".join(log))
    stand_in(tmp_path / "bin", "journalctl", f'[[ $* == *" short-precise "* ]] && cat {tmp_path}/journal')
    stand_in(tmp_path / "bin", "systemctl", "echo MemoryLimit=1024; [[ $* != *MemoryMax* ]]")
    shell = LocalShell(tmp_path / "bin", alone=True, variables={"etcd_config_files": str(conf)})
    found = parse(shell.run(COMMAND, seconds=30).stdout)
    assert (found.errors, found.memory_limit) == (("flag provided but not defined: -gone",), 1024)
    assert (str(conf) in found.changed) is (offset < 0)


def test_only_what_changed_after_the_start_counts():
    files = [f"file {T0 - 0.1} /etc/etcd/etcd.conf", f"file {T0 + 0.1} /usr/bin/etcd"]
    assert read(START, EXITED, more=files).changed == ("/usr/bin/etcd",)
    assert read(START, EXITED, more=["NeedDaemonReload=yes"]).changed == ("systemd's configuration",)


@pytest.mark.parametrize(("changed_at", "is_there"), [(T0 - 9, True), (T0 + 9, False)])
def test_a_denied_file_is_named_by_its_path_on_the_host(changed_at, is_there):
    paths = ["path 1 root:root 755 /etc", "path 1 etcd:etcd 700 /etc/etcd", "path 1 root:root 600 /etc/etcd/server.key"]
    found = read(
        START, DENIED, EXITED, more=["User=etcd", *paths, f"path {changed_at} root:root 600 /etc/etcd/peer.key"]
    )
    assert found.denied == ("/etc/etcd/peer.key (owner root:root, mode 600)",) * is_there
    assert bool(found.changed) is not is_there


def test_dockers_events_outlast_the_state_of_a_restarted_container():
    state = (
        "state OOMKilled:false ExitCode:0 StartedAt:2027-01-15T08:00:06Z FinishedAt:2027-01-15T08:00:05Z Memory:1048576"
    )
    run = ["engine: start ", "engine: oom ", "engine: die exitCode=137"]
    found = read(*run, *run, "engine: start ", more=[state, "lives=yes"])
    assert (found.signal, found.result, found.times, found.memory_limit) == ("KILL", "oom-kill", 2, 2**20)
    assert read("engine: start ", "engine: kill ", "engine: die exitCode=137") is None


def test_a_pod_is_read_from_the_state_of_its_container():
    found = read(more=[f"state StartedAt:{T0}000000000 FinishedAt:{T0 + 40}000000000 ExitCode:137 Reason:OOMKilled"])
    assert found == Ending(T0 + 40, 40, signal="KILL", result="oom-kill")
    assert (
        read(more=[f"state StartedAt:{T0}000000000 FinishedAt:{T0 + 40}000000000 ExitCode:255 Reason:Unknown"]) is None
    )


@pytest.mark.parametrize(
    ("ending", "causes"),
    [
        (Ending(0, signal="KILL", memory_limit=2**26), [("memory", False)]),
        (Ending(0, signal="KILL"), []),
        (Ending(0, signal="KILL", result="oom-kill"), [("memory", True)]),
        (Ending(0, status=2, memory_limit=2**26, start_timeout="5s", open_files=9), []),
        (Ending(0, signal="KILL", result="timeout", memory_limit=2**26), [("timeout", True)]),
        (Ending(0, result="timeout", has_loaded=True), []),
        (Ending(0, status=1, errors=("accept: too many open files",)), [("open-files", True)]),
    ],
)
def test_a_limit_is_named_only_if_it_could_explain_the_end(ending, causes):
    found = causes_of(ended(ending))
    assert [(cause.kind, cause.is_confirmed) for cause in found] == causes
    assert all((" may have " in cause.summary) is not cause.is_confirmed for cause in found)


@pytest.mark.parametrize(
    ("ending", "kinds"),
    [
        (Ending(0, 40, status=2), ["probe"]),
        (Ending(0, 5, status=2), []),
        (Ending(0, 40, status=2, errors=("panic: x",)), []),
        (Ending(0, 40, signal="KILL", result="oom-kill"), ["memory"]),
    ],
)
def test_a_pods_limits_come_from_its_manifest(ending, kinds):
    facts = ended(ending, unit=pod_unit(pod=Pod(manifest.parse(POD, "etcd.yaml"))))
    assert [cause.kind for cause in causes_of(facts)] == kinds
    assert ("512Mi" in describe_ending(facts)) is (kinds == ["memory"])


def test_the_limit_of_a_removed_container_comes_from_its_command():
    container = replace(container_unit(), exec_start="/usr/bin/docker run --rm -m 64m IMAGE")
    assert "Its memory limit is 64m" in describe_ending(ended(Ending(0, signal="KILL"), unit=container))


def test_the_state_says_when_and_how_often():
    facts = ended(Ending(T0, signal="KILL", times=4), unit=unit(CRASHED))
    assert describe_state(facts) == (
        "etcd has failed. At 2027-01-15 08:00:00 UTC, etcd was killed by SIGKILL. It has ended like that 4 times in a row."
    )
    assert remedy_for(facts).endswith("journalctl -u etcd")


def test_a_read_only_file_system_and_a_wrong_owner_are_named():
    host = machine(0, unwritable=(stopped(0).conf.data_dir,), read_only=("/var",))
    facts = ended(
        Ending(0, status=1), machine=replace(host, wrong_owner="/d", wrong_access="owner root:root, mode 700")
    )
    assert "The file system at /var is read-only." in describe_ending(facts)
    assert check_ownership(facts)[0].summary.startswith("/d (owner root:root, mode 700) is not owned")


NO_MEMORY = "etcd[7]: fatal error: runtime: out of memory"
TERMINATED = 'etcd[7]: {"level":"info","msg":"received signal; shutting down","signal":"terminated"}'


def test_every_remedy_is_for_a_situation_of_explain():
    assert set(REMEDIES) <= {situation.name for situation in SITUATIONS}


def test_a_logged_cause_gets_its_remedy_and_prevents_no_start():
    facts = ended(read(START, NO_MEMORY, EXITED))
    assert "Free memory" in remedy_for(facts)
    assert causes_of(facts) == []
    run = run_for(facts, stopped(1), stopped(2))
    assert facts.name in run.diagnosis.to_start
    assert "Free memory" in dict(StartRepair(run).consequences())["Last exit"]


def test_the_cause_of_an_earlier_run_is_not_named():
    assert hints_of(ended(read(START, NO_MEMORY, EXITED, START, KILLED))) == []


@pytest.mark.parametrize(
    ("last_line", "restarts", "is_named"), [(TERMINATED, 5, True), (TERMINATED, 0, False), (LOADED, 5, False)]
)
def test_repeated_stops_by_the_kubelet_are_named(last_line, restarts, is_named):
    state = f"state StartedAt:{T0}000000000 FinishedAt:{T0 + 9}000000000 ExitCode:0"
    facts = ended(read(LOADED, last_line, more=[state, f"restarts {restarts}"], now=20))
    assert ("SIGTERM" in describe_ending(facts)) is is_named
    assert ("cgroup driver" in remedy_for(facts)) is is_named


@pytest.mark.parametrize("seconds_after_survey", [5, -5])
def test_a_later_step_that_fails_names_why_a_started_member_has_ended_again(seconds_after_survey):
    facts = stopped(0)
    ending = replace(read(START, NO_MEMORY, EXITED), at=facts.machine.clock + seconds_after_survey)
    run = SimpleNamespace(
        diagnosis=SimpleNamespace(to_start=[facts.name]),
        reached={facts.name: facts},
        surveyor=SimpleNamespace(ending=lambda _: ending),
    )
    failure = with_recurring_causes(Failure("action", "state unknown", "", "a snapshot"), run)
    assert ("Free memory" in failure.advice) is (seconds_after_survey > 0)


def test_a_program_that_cannot_run_gets_its_remedy():
    error = "(etcd)[7]: etcd.service: Failed at step EXEC spawning /usr/bin/etcd: Exec format error"
    assert "Correct the program" in remedy_for(ended(read(START, error, EXITED)))


NOT_KNOWN = "It is not known why etcd is down."
QUOTES = f"{NOT_KNOWN} These are the last lines of what should start it:"
AT = "2027-01-15T08:00:00+0000"


@pytest.mark.parametrize(
    ("output", "expected"),
    [
        (
            f"{AT} a systemd[1]: Stopped Etcd.\n{AT} a {LOADED}\n{AT} a systemd[1]: etcd.service: Consumed 1s CPU time.",
            f"{QUOTES}\n  systemd[1]: Stopped Etcd.",
        ),
        (
            "kubelet: cannot read --password=hunter2",
            f"{QUOTES}\n  kubelet: cannot read --password=[redacted]",
        ),
        (
            f"{AT} - engine: start \n{AT} - engine: kill \n{AT} - engine: die exitCode=0",
            f"{QUOTES}\n  engine: kill\n  engine: die with status 0",
        ),
        ("now=1", NOT_KNOWN),
        (f"{AT} a {START}\nobstacle A condition was not met.", "A condition was not met."),
    ],
    ids=["systemd", "kubelet", "engine", "no log", "condition"],
)
def test_the_evidence_quotes_the_starter_of_a_stopped_member(output, expected):
    facts = ended(None, starter_report=describe_starter(output))
    assert f"{facts.name}: {expected}" in run_for(facts, stopped(1), stopped(2)).diagnosis.proof


def test_a_logged_error_is_not_called_unknown():
    facts = ended(read(START, "sh[7]: the licence server said no", EXITED), starter_report=NOT_KNOWN)
    evidence = "\n".join(run_for(facts, stopped(1), stopped(2)).diagnosis.proof)
    assert "the licence server said no" in evidence
    assert NOT_KNOWN not in evidence
