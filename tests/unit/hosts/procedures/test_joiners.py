"""When a host that cannot join is left out, and when it still refuses the run."""

import os
from contextlib import nullcontext
from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pytest

from requorum.common.decisions import UNDECIDED, Decisions
from requorum.common.problems import Problem, describe_by_host
from requorum.common.request import Request
from requorum.hosts.diagnosis.preflight.hosts import check_host, foreign_ports
from requorum.hosts.diagnosis.restores import RestorePlan
from requorum.hosts.plugin.outcome import describe_awaited
from requorum.hosts.procedures import inspection
from requorum.hosts.procedures.consequences import membership_changes
from requorum.hosts.procedures.joiners import leave_out_unfit
from requorum.hosts.procedures.registry import uncorrected
from requorum.hosts.procedures.restore.rules import diagnose_restore
from requorum.hosts.recovery import locks
from requorum.hosts.recovery.roles import Role
from requorum.hosts.recovery.run import Run
from requorum.hosts.survey.authentication import LoginCheck
from requorum.plugin.outcome import outcome
from requorum.remote import Remote, RemoteError
from requorum.remote.lock import TAKEN
from requorum.remote.probes.ports import Listener
from requorum.run.description import NOT_BINDING
from requorum.run.performance.findings import Performance
from requorum.run.verdict import Verdict
from tests.unit.builders import (
    STOPPED,
    conf,
    data,
    emptied,
    healthy,
    inventory,
    leaderless,
    member,
    members,
    name,
    names,
    recovery_marker,
    stopped,
    survey,
    unit,
    unreachable,
)
from tests.unit.hosts.diagnosis.preflight import certified_hosts
from tests.unit.hosts.procedures.restore.restores import SNAPSHOT
from tests.unit.made_certificates import CA, CONF, NOW, OTHER, certificate, files

OBSTACLES = {
    "etcd-version-mismatch": {"etcd_version": "3.5.16"},
    "etcd-missing": {"etcd_version": ""},
    "data-no-space": {"data_free": 0},
    "data-nested-mount": {"mounted_within": ("/var/lib/etcd/member/wal",)},
    "clock-skew": {"clock": 1_700_000_600.0},
    "backup-no-space": {"backup_free": 0},
    "backup-inside-data": {"backup_inside": "/var/lib/etcd"},
    "path-not-writable": {"unwritable": ("/backup",)},
    "programs-missing": {"missing": ("tar",)},
    "port-in-use": {"ports": frozenset({2380}), "listeners": (Listener(2380, 7, "nginx"),)},
}
NEWER = OBSTACLES["etcd-version-mismatch"]


def having(host, **values):
    return replace(host, machine=replace(host.machine, **{"ports": frozenset(), **values}))


@pytest.fixture
def examine(tmp_path, monkeypatch):
    monkeypatch.setattr("requorum.hosts.clients.patroni.fixture._read_clusters", lambda remote, facts: ())
    monkeypatch.setattr(Remote, "_connected", lambda _: pytest.fail("a made-up host was contacted"))
    monkeypatch.setattr(Run, "inspect_hosts", lambda _: None)
    monkeypatch.setattr(LoginCheck, "run", lambda _: (False, []))
    monkeypatch.setattr(inspection, "measure_members", lambda _: Performance())

    def examined(*hosts, flags=UNDECIDED):
        run = Run("plan", inventory(), tmp_path, "run", "ada@desk", os.getpid(), (), survey(*hosts))
        run.request = Request(flags)
        inspection.examine(run)
        return run

    return examined


def remaining(run, n):
    problems = check_host(run.reached[name(n)], run.inventory.backup.directory, survivor=name(0))
    return [problem.code for problem in uncorrected(run, problems)]


@pytest.mark.parametrize("code", OBSTACLES)
@pytest.mark.parametrize(
    ("others", "verdict"),
    [((leaderless(0), having(emptied(1))), Verdict.LOST), ((stopped(0), stopped(1)), Verdict.RESTARTABLE)],
    ids=["forced", "started"],
)
def test_the_outage_ends_and_the_host_is_only_fenced(examine, code, others, verdict):
    run = examine(*others, having(emptied(2), **OBSTACLES[code]))
    found = run.current_diagnosis
    assert (found.verdict, found.acts, found.missing) == (verdict, True, names(2))
    assert {(one.code, one.host) for one in found.left_out} == {(code, name(2))}
    assert (run.hosts(Role.FINAL_MEMBERS), name(2) in run.hosts(Role.OTHERS)) == (names(0, 1), True)
    assert remaining(run, 2) == []


def test_a_host_whose_certificate_has_expired_is_left_out_if_no_ca_can_renew_it(examine):
    expired = files(certificate("leaf", names=["10.0.0.12"], begins=NOW - timedelta(days=9), days=8))
    urls = {
        "ETCD_INITIAL_ADVERTISE_PEER_URLS": "https://10.0.0.12:2380",
        "ETCD_ADVERTISE_CLIENT_URLS": "https://10.0.0.12:2379",
    }
    joiner = replace(having(emptied(2)), conf=conf(2, **CONF, **urls), certificates=expired)
    diagnosis = examine(leaderless(0), having(emptied(1)), joiner).current_diagnosis
    assert (diagnosis.verdict, diagnosis.acts, diagnosis.missing) == (Verdict.LOST, True, names(2))
    assert "certificate-expired" in {problem.code for problem in diagnosis.left_out}


def with_certificate(host, number, leaf=None, trusted=CA):
    """Return the host with TLS. Its certificate is valid unless another one is given."""
    certified = certified_hosts.host(number, leaf or certified_hosts.leaf(number), trusted)
    return replace(host, conf=certified.conf, certificates=certified.certificates)


@pytest.mark.parametrize(
    ("leaf", "trusted", "code"),
    [
        pytest.param(certified_hosts.leaf(2, "other"), OTHER, "peer-certificate-untrusted", id="another CA"),
        pytest.param(
            certificate("leaf", names=["old-name.example.com"]), CA, "certificate-name-missing", id="another name"
        ),
    ],
)
def test_a_host_whose_certificate_the_survivor_would_reject_is_left_out(examine, leaf, trusted, code):
    fit = with_certificate(leaderless(0), 0), with_certificate(having(emptied(1)), 1)
    diagnosis = examine(*fit, with_certificate(having(emptied(2)), 2, leaf, trusted)).current_diagnosis
    assert (diagnosis.acts, diagnosis.joiners, diagnosis.missing) == (True, names(1), names(2))
    assert {problem.code for problem in diagnosis.left_out} == {code}


@pytest.mark.parametrize(
    ("leaf", "trusted", "code"),
    [
        pytest.param(
            certificate("leaf", names=["10.0.0.11"], begins=NOW - timedelta(days=9), days=8),
            CA,
            "certificate-expired",
            id="expired",
        ),
        pytest.param(
            certificate("leaf", names=["10.0.0.11"], begins=NOW + timedelta(days=1)),
            CA,
            "certificate-not-yet-valid",
            id="not valid yet",
        ),
        pytest.param(
            None, certificate("ca", begins=NOW - timedelta(days=9), days=8), "certificate-expired", id="expired CA"
        ),
    ],
)
def test_a_member_with_data_and_a_bad_certificate_refuses_the_run(examine, leaf, trusted, code):
    """It would complete the quorum, and no CA can renew its certificate."""
    listed = tuple(replace(member(n), peer_urls=(f"https://10.0.0.{10 + n}:2380",)) for n in range(3))
    hosts = (
        with_certificate(leaderless(0, data(0, listed)), 0),
        with_certificate(stopped(1, data(1, listed)), 1, leaf, trusted),
        with_certificate(having(emptied(2)), 2),
    )
    diagnosis = examine(*hosts).current_diagnosis
    assert (diagnosis.verdict, diagnosis.acts) == (Verdict.RESTARTABLE, False)
    assert (code, name(1)) in {(problem.code, problem.host) for problem in diagnosis.problems}


def test_a_data_directory_that_contains_the_system_still_refuses(examine):
    host = replace(having(emptied(2), system_dirs_in_data=("/var/lib",)), conf=conf(2, ETCD_DATA_DIR="/var/lib"))
    assert remaining(examine(leaderless(0), having(emptied(1)), host), 2) == ["data-dir-not-dedicated"]


def test_the_confirmation_and_the_result_say_why(examine):
    run = examine(leaderless(0), having(emptied(1)), having(emptied(2), **NEWER))
    items, reason = dict(membership_changes(run)), f"etcd is 3.5.16 here and 3.4.23 on {name(0)}."
    assert (items["Left out"].startswith(name(2)), items["Reason"]) == (True, f"{name(2)}. {reason}")
    assert "Left out" not in NOT_BINDING
    run.mode = "recovery"
    run.begin()
    final = replace(run.diagnosis, verdict=Verdict.HEALTHY, down=False, members=names(0, 1), joiners=())
    ended = outcome(run, final, stopped=False)
    assert (ended.exit, ended.missing) == (0, names(2))
    assert f"Left out etcd-2: {reason}\nInstall etcd 3.4 on this host." in ended.awaits


def test_a_host_with_several_problems_is_named_once(examine):
    run = examine(leaderless(0), having(emptied(1)), having(emptied(2), **NEWER, missing=("tar",)))
    problems = run.current_diagnosis.left_out
    assert len(problems) == 2
    lines = describe_awaited(run, replace(run.diagnosis, joiners=()), names(2))[0].splitlines()
    assert lines[0] == "Left out etcd-2:"
    assert lines[1:] == [line for problem in problems for line in f"- {problem.summary}\n{problem.remedy}".splitlines()]


def test_a_remedy_follows_all_the_problems_that_share_it():
    faults = [("A.", "Restore it."), ("B.", "Free space."), ("C.", "Restore it."), ("A.", "Restore it.")]
    described = describe_by_host(Problem("code", name(2), summary, remedy) for summary, remedy in faults)
    assert described == {name(2): "- A.\n- C.\nRestore it.\n- B.\nFree space."}


def test_a_host_without_its_disk_is_left_out_only_if_it_is_declared_lost(examine):
    hosts = leaderless(0), having(emptied(1)), having(emptied(2), unmounted=("/var/lib/etcd",))
    assert [one.code for one in examine(*hosts).current_diagnosis.problems] == ["data-inaccessible"]
    run = examine(*hosts, flags=Decisions(lost=names(2)))
    assert (run.acts, run.current_diagnosis.missing, remaining(run, 2)) == (True, names(2), [])


def test_a_masked_host_is_left_out(examine):
    masked = replace(having(emptied(2)), unit=unit(STOPPED, load="masked"))
    diagnosis = examine(leaderless(0), having(emptied(1)), masked).current_diagnosis
    assert (diagnosis.acts, [problem.code for problem in diagnosis.left_out]) == (True, ["unit-masked"])


def test_what_may_hide_data_or_prevents_its_backup_still_refuses(examine):
    survivor = (leaderless(0), having(emptied(1)))
    assert remaining(examine(*survivor, having(emptied(2), uid=1000, **NEWER)), 2) == ["not-root"]
    with_database = replace(having(emptied(2), unwritable=("/backup",)), db_only_revision=2)
    assert remaining(examine(*survivor, with_database), 2) == ["path-not-writable"]


@pytest.mark.parametrize("path", ["/etc/systemd/system", "/run/lock"])
def test_hosts_stay_without_a_fence_only_if_they_cannot_form_a_quorum(examine, path):
    first, second = (having(emptied(n), unwritable=(path,)) for n in (1, 2))
    run = examine(leaderless(0), having(emptied(1)), second)
    assert remaining(run, 2) == []
    items = dict(membership_changes(run))
    assert (items["Fence"].startswith(f"{name(1)}."), items["No fence"].startswith(f"{name(2)}.")) == (True, True)
    assert remaining(examine(leaderless(0), first, second), 2) == ["path-not-writable"]
    beside_lost = examine(leaderless(0), unreachable(1), second, flags=Decisions(lost=names(1)))
    assert remaining(beside_lost, 2) == ["path-not-writable"]


@pytest.mark.parametrize(("failing", "is_needed"), [(0, True), (2, False)], ids=["survivor", "without data"])
def test_a_lock_that_cannot_be_taken_refuses_only_where_there_is_data(examine, monkeypatch, failing, is_needed):
    def hold(remote, script):
        if remote.name == name(failing):
            raise RemoteError(remote.name, expected="to take the host lock", found="no space", advice="")
        return TAKEN

    monkeypatch.setattr(Remote, "hold", hold)
    run = examine(leaderless(0), having(emptied(1)), having(emptied(2)))
    with pytest.raises(RemoteError) if is_needed else nullcontext():
        locks.lock_all_hosts(run)
    assert run.has_all_locks is not is_needed


def test_a_host_without_data_is_backed_up_late(examine):
    hosts = leaderless(0), having(emptied(1)), replace(having(emptied(2)), db_only_revision=2)
    assert examine(*hosts).hosts(Role.PREPARED_LATE) == names(1)


@pytest.mark.parametrize("listeners", [(), (Listener(2380, 7, "etcd-v3.5"),)], ids=["unknown", "another etcd"])
def test_a_port_that_may_be_a_members_still_refuses(examine, listeners):
    host = having(emptied(2), ports=frozenset({2380}), listeners=listeners, **NEWER)
    assert not foreign_ports(host)
    assert remaining(examine(leaderless(0), having(emptied(1)), host), 2) == ["port-in-use"]


@pytest.mark.parametrize(
    ("hosts", "flags"),
    [
        ((healthy(0, members(0, 1)), healthy(1, members(0, 1)), emptied(2, fenced=True)), UNDECIDED),
        ((healthy(0), healthy(1), emptied(2)), UNDECIDED),
        ((healthy(0), healthy(1), healthy(2)), Decisions(replace=names(2))),
    ],
    ids=["left out earlier", "emptied", "to be replaced"],
)
def test_a_cluster_that_serves_is_not_only_shrunk(examine, hosts, flags):
    found = examine(*hosts[:2], having(hosts[2], **NEWER), flags=flags).current_diagnosis
    assert [(one.code, one.host) for one in found.problems] == [("etcd-version-mismatch", name(2))]
    assert examine(*hosts[:2], having(hosts[2]), flags=flags).current_diagnosis.joiners == names(2)


def test_an_interrupted_recovery_is_finished_without_the_host(examine):
    marker = recovery_marker()
    serving = (healthy(n, members(0, 1), marker=marker) for n in (0, 1))
    found = examine(*serving, having(emptied(2, fenced=True, marker=marker), **NEWER)).current_diagnosis
    assert (found.verdict, found.acts, found.joiners, found.missing) == (Verdict.UNFINISHED, True, (), names(2))


@pytest.mark.parametrize(("unfit", "restored"), [((2,), (0, 1)), ((0, 1, 2), (0, 1, 2))], ids=["one", "all"])
def test_a_restore_leaves_out_an_emptied_host_that_cannot_start(tmp_path, unfit, restored):
    def decide(run):
        diagnosis = diagnose_restore(run.inventory, run.survey, SNAPSHOT)
        return diagnosis.with_plan(RestorePlan(diagnosis.restore, SNAPSHOT))

    hosts = [having(emptied(n), data_free=0) if n in unfit else having(emptied(n)) for n in range(3)]
    run = Run("plan", inventory(), tmp_path, "run", "ada@desk", os.getpid(), (), survey(*hosts))
    diagnosis = leave_out_unfit(run, decide(run), decide)
    assert (diagnosis.members, diagnosis.others) == (names(*restored), names(0, 1, 2))
    assert {problem.host for problem in diagnosis.left_out} == set(names(0, 1, 2)) - set(names(*restored))


@pytest.mark.parametrize(
    ("fault", "codes"),
    [
        ({}, set()),
        ({"exposed": True}, {"private-key-exposed"}),
        ({"readable": False, "access": "root:root 600"}, {"certificate-unreadable"}),
        ({"readable": False, "there": False, "pem": b""}, {"certificate-unreadable"}),
    ],
    ids=["usable", "world-readable", "wrong owner", "missing"],
)
def test_a_host_with_an_exposed_or_unusable_key_is_left_out_if_no_ca_can_replace_it(examine, fault, codes):
    valid = files(certificate("leaf", names=["10.0.0.12"], begins=datetime(2020, 1, 1, tzinfo=UTC), days=9000))
    with_fault = tuple(replace(file, **fault) if file.setting == "peer-key-file" else file for file in valid.files)
    urls = {
        "ETCD_INITIAL_ADVERTISE_PEER_URLS": "https://10.0.0.12:2380",
        "ETCD_ADVERTISE_CLIENT_URLS": "https://10.0.0.12:2379",
    }
    joiner = replace(having(emptied(2)), conf=conf(2, **CONF, **urls), certificates=replace(valid, files=with_fault))
    diagnosis = examine(leaderless(0), having(emptied(1)), joiner).current_diagnosis
    assert (diagnosis.verdict, diagnosis.acts) == (Verdict.LOST, True)
    assert {problem.code for problem in diagnosis.left_out} == codes
    assert diagnosis.missing == (names(2) if codes else ())
