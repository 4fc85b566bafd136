"""Each problem that prevents a host from being changed, or from joining, is reported with its remedy."""

from dataclasses import replace
from datetime import timedelta
from pathlib import PurePosixPath

import pytest

from requorum.common.problems import Problem
from requorum.etcd.storage.wal.conf_change import ConfChange
from requorum.hosts.diagnosis.preflight.hosts import (
    check_backup_not_shared,
    check_can_back_up,
    check_forceable,
    check_host,
    check_joinable,
    check_not_forced,
    consistent_index_notes,
    force_flags,
    is_added,
)
from requorum.hosts.diagnosis.preflight.start_failures import down_reasons
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.launchers.facts.service import MANAGER
from tests.unit.builders import (
    STOPPED,
    conf,
    data,
    emptied,
    facts,
    healthy,
    leaderless,
    machine,
    member,
    members,
    name,
    process,
    recovery_marker,
    stopped,
    unit,
)
from tests.unit.etcd import units
from tests.unit.made_certificates import CONF, NOW, certificate, files

FIT = facts(0)
BACKUP = PurePosixPath("/backup")
BY_FLAG = replace(process(), argv=("etcd", "--force-new-cluster"))


def test_healthy_host_has_no_problems() -> None:
    assert check_host(FIT, BACKUP) == []
    assert check_joinable(emptied(1), FIT, ()) == []


def test_an_assumed_outage_requires_what_a_healthy_survivor_does_not_need_today() -> None:
    host = replace(healthy(0), machine=machine(0, missing=("unshare",), wrong_owner="/var/lib/etcd"))
    assert check_host(host, BACKUP, survivor=host.name) == []
    problems = check_host(host, BACKUP, survivor=host.name, assumed=True)
    assert [problem.code for problem in problems] == ["data-permissions", "sandbox-tools-missing"]


@pytest.mark.parametrize(
    ("host", "expected", "code"),
    [
        (replace(FIT, machine=machine(0, uid=1000)), "sudo: true", "not-root"),
        (replace(FIT, machine=machine(0, etcdctl_version="")), "Install etcd-client", "etcdctl-missing"),
        (replace(FIT, machine=machine(0, etcd_version="")), "Install etcd-server", "etcd-missing"),
        (
            replace(FIT, machine=machine(0, etcd_version="3.1.20")),
            "supports etcd 3.2 and later 3.x",
            "etcd-version-unsupported",
        ),
        (
            replace(FIT, machine=machine(0, etcd_version="4.0.0")),
            "supports etcd 3.2 and later 3.x",
            "etcd-version-unsupported",
        ),
        (replace(FIT, machine=machine(0, data_free=1_999_999)), "needs 2.0 MB for a recovery", "data-no-space"),
        (replace(FIT, machine=machine(0, backup_free=1_999_999)), "backup directory", "backup-no-space"),
        (replace(FIT, unit=unit(load="not-found")), "etcd.service is not-found", "unit-not-loaded"),
        (
            replace(FIT, unit=replace(unit(), environment_files=())),
            "does not read /etc/etcd/etcd.conf",
            "config-not-read",
        ),
        (
            replace(FIT, unit=replace(unit(), config_file=("/etc/x.conf",))),
            "YAML configuration file (set in /etc/x.conf)",
            "config-yaml-unsupported",
        ),
        (
            replace(FIT, processes=(replace(process(), argv=("etcd", "--config-file", "/x.yaml")),)),
            "/x.yaml",
            "config-yaml-unsupported",
        ),
        (
            replace(FIT, unit=replace(unit(), forces=("/etc/temp.conf",))),
            "not by Requorum: in /etc/temp.conf",
            "forced-by-hand",
        ),
        (
            replace(FIT, processes=(process(forced=True),)),
            "ETCD_FORCE_NEW_CLUSTER in the running process 100",
            "forced-by-hand",
        ),
        (
            replace(FIT, processes=(BY_FLAG,), marker=recovery_marker()),
            "--force-new-cluster in the running process 100",
            "forced-by-hand",
        ),
        (
            replace(FIT, machine=machine(0, unwritable=("/etc/etcd", "/backup"))),
            "write to /etc/etcd, /backup.",
            "path-not-writable",
        ),
        (
            replace(FIT, machine=machine(0, unmounted=("/srv/etcd", "/srv"))),
            "Mount it:\n  mount /srv/etcd",
            "data-inaccessible",
        ),
        (
            replace(FIT, machine=machine(0, data_error="ls: Input/output error")),
            "Input/output error",
            "data-inaccessible",
        ),
        (
            replace(FIT, conf=conf(0, ETCD_WAL_DIR="/wal")),
            "but its settings specify /wal",
            "wal-dir-mismatch",
        ),
        (
            replace(FIT, conf=conf(0, ETCD_ADVERTISE_CLIENT_URLS="")),
            "does not set ETCD_ADVERTISE_CLIENT_URLS",
            "config-setting-missing",
        ),
    ],
)
def test_host_problem_is_reported(host: HostFacts, expected: str, code: str) -> None:
    [problem] = check_host(host, BACKUP)
    assert problem.code == code
    assert expected in str(problem)


@pytest.mark.parametrize("named", ["etcd 1", "etcd#1", "~etcd", "etcd(1)"])
def test_name_that_needs_quotes_is_refused_where_it_must_be_written(named: str) -> None:
    """It goes into ETCD_INITIAL_CLUSTER. Found late, it would stop a join after the learner was added."""
    survivor, joiner = (replace(host, conf=conf(n, ETCD_NAME=f'"{named}"')) for n, host in enumerate((FIT, emptied(1))))
    [problem] = check_host(survivor, BACKUP, survivor=FIT.name)
    [of_joiner] = check_joinable(joiner, FIT, ())
    assert of_joiner.summary == problem.summary
    assert f"`ETCD_NAME={joiner.name}`" in of_joiner.remedy
    assert f"ETCD_INITIAL_CLUSTER cannot be written without quotes: '{named}'" in str(problem)
    assert problem.code == "member-name-invalid"
    assert (
        check_host(survivor, BACKUP, survivor=joiner.name) == []
    )  # a host that is removed and does not rejoin keeps its name


TLS = {
    "ETCD_INITIAL_ADVERTISE_PEER_URLS": "https://10.0.0.10:2380",
    "ETCD_ADVERTISE_CLIENT_URLS": "https://10.0.0.10:2379",
}
EXPIRED = files(certificate("leaf", names=["10.0.0.10"], begins=NOW - timedelta(days=9), days=8))
BY_HAND = replace(process(), group="/system.slice/handmade.service")


@pytest.mark.parametrize(
    ("survivor", "expected"),
    [
        (replace(leaderless(0), conf=conf(0, **CONF, **TLS), certificates=EXPIRED), "/etc/etcd/peer.crt expired on"),
        (replace(stopped(0), conf=conf(0, **TLS)), "etcd.conf does not set ETCD_CERT_FILE, ETCD_KEY_FILE"),
        (
            replace(stopped(0), machine=machine(0, ports=frozenset(), wrong_owner="/d/m")),
            "/d/m is not owned, readable and writable by etcd",
        ),
        (stopped(0, masked=True), "Requorum did not mask it.\nRun:\n  systemctl unmask etcd"),
        (replace(leaderless(0), unit=replace(leaderless(0).unit, load="masked")), "systemctl unmask etcd"),
        (replace(stopped(0), machine=machine(0, ports=frozenset({2380}))), "Another process listens on port 2380"),
        (replace(stopped(0), processes=(BY_HAND,)), "process 100 runs in handmade.service"),
    ],
)
def test_survivor_that_could_not_restart_is_refused(survivor: HostFacts, expected: str) -> None:
    assert expected in "\n".join(map(str, check_host(survivor, BACKUP, survivor=survivor.name)))
    known = [line for line in down_reasons(survivor) if expected in str(line)]
    assert known == [] or known[0] in check_host(survivor, BACKUP, survivor=survivor.name)


@pytest.mark.parametrize(
    "survivor",
    [
        stopped(0),
        leaderless(0),
        stopped(0, fenced=True, marker=recovery_marker()),
        replace(leaderless(0), processes=(replace(process(), group="/system.slice/etcd.service"),)),
        # As root, in a container or a unit without User=, etcd can read anyone's files.
        replace(
            stopped(0), machine=machine(0, ports=frozenset(), wrong_owner="/d/m"), unit=replace(unit(STOPPED), user="")
        ),
        # It is healthy and will not be restarted.
        replace(healthy(0), conf=conf(0, **TLS)),
    ],
)
def test_survivor_that_can_restart_is_accepted(survivor: HostFacts) -> None:
    assert check_host(survivor, BACKUP, survivor=survivor.name) == []


@pytest.mark.parametrize("flag", ["--force-new-cluster=false", "-force-new-cluster=f"])
def test_force_flag_set_to_false_blocks_the_survivor(flag: str) -> None:
    """It may be in the unit or, behind a wrapper, only in the process. On other hosts it is harmless."""
    found = leaderless(0)
    by_unit = replace(found, unit=replace(found.unit, exec_start=f"/usr/bin/etcd {flag}"))
    for host in (by_unit, replace(found, processes=(replace(process(), argv=("etcd", flag)),))):
        [problem] = check_host(host, BACKUP, survivor=host.name)
        assert problem.code == "force-flag-disabled"
        assert "\n  systemctl daemon-reload" in problem.remedy
        assert check_host(host, BACKUP) == []


def test_start_obstacles_are_checked_only_on_the_survivor() -> None:
    other = replace(stopped(1), conf=conf(1, **TLS), machine=machine(1, ports=frozenset(), wrong_owner="/d/m"))
    assert check_host(other, BACKUP, survivor=FIT.name) == []


def test_port_in_use_blocks_any_host() -> None:
    """The ports of a crash-looping etcd are its own, whenever they were sampled."""
    taken = replace(emptied(1), machine=machine(1, has_wal=False, ports=frozenset({2379})))
    [problem] = check_host(taken, BACKUP)
    assert "Another process listens on port 2379" in str(problem)
    assert problem.code == "port-in-use"
    assert check_host(replace(taken, unit=unit("activating/auto-restart")), BACKUP) == []


def test_etcd_outside_its_unit_is_refused() -> None:
    by_hand = replace(stopped(0), processes=(BY_HAND,))
    [problem] = check_host(by_hand, BACKUP, survivor=by_hand.name)
    assert "can start etcd:\n  systemctl start --no-block etcd" in str(problem)
    assert problem.code == "etcd-outside-unit"
    [problem] = check_host(by_hand, BACKUP)
    assert "systemctl start" not in str(problem)
    in_login = replace(BY_HAND, group="/user.slice/user-0.slice/session-3.scope")
    serving = check_host(replace(by_hand, api=healthy(0).api), BACKUP)[0]
    assert "before you stop etcd on the next host" in serving.remedy, "a quorum may need each of them"
    assert "in session-3.scope" in check_host(replace(by_hand, processes=(in_login,)), BACKUP)[0].summary
    # Starting or exiting: usually the survey's own `etcd --version`, under sshd.
    assert check_host(replace(by_hand, processes=(replace(in_login, argv=()),)), BACKUP) == []
    # A unit with a main process may have a wrapper that puts etcd in another cgroup.
    assert check_host(replace(leaderless(0), processes=(in_login,), unit=unit()), BACKUP) == []


def test_force_flags_lists_files_and_processes() -> None:
    assert force_flags(FIT) == []
    ours = replace(FIT, unit=unit(forced=True), processes=(process(forced=True),), marker=recovery_marker())
    assert force_flags(ours) == [
        "in Requorum's own setting for the next start",
        "ETCD_FORCE_NEW_CLUSTER in the running process 100",
    ]
    everywhere = replace(FIT, unit=replace(unit(), forces=(MANAGER,)))
    assert force_flags(everywhere) == [f"in {MANAGER}"]
    assert "systemctl unset-environment ETCD_FORCE_NEW_CLUSTER" in check_host(everywhere, BACKUP)[0].summary
    assert check_not_forced(FIT) == []
    assert [problem.code for problem in check_not_forced(ours)] == ["force-still-enabled"]


DATA_IN_SYSTEM = {
    "system_dirs_in_data": ("/var/lib", "/var/lib/requorum", "/var/lib/docker", "/var/lib/dpkg", "/var/lib")
}


def test_system_directory_as_data_directory_is_refused() -> None:
    """A join would move all of it aside, and the survivor's backup would copy the system."""
    [problem] = check_host(
        replace(FIT, conf=conf(0, ETCD_DATA_DIR="/var/lib/"), machine=machine(0, **DATA_IN_SYSTEM)), BACKUP
    )
    assert "data directory /var/lib is or contains /var/lib, /var/lib/requorum, " in str(problem)
    assert "/var/lib/docker and 1 more" in str(problem)
    assert problem.code == "data-dir-not-dedicated"
    assert "Correct ETCD_DATA_DIR in /etc/etcd/etcd.conf" in str(problem)


def test_root_as_data_directory_is_one_problem() -> None:
    """The backup directory is inside it too, but is not the cause."""
    root = replace(
        FIT, conf=conf(0, ETCD_DATA_DIR="/"), machine=machine(0, system_dirs_in_data=("/etc",), backup_inside="/")
    )
    [problem] = check_host(root, BACKUP)
    assert "data directory / is or contains /etc" in str(problem)


def test_wal_directory_that_contains_the_data_is_refused() -> None:
    [problem] = check_host(
        replace(FIT, conf=conf(0, ETCD_WAL_DIR="/srv/e"), machine=machine(0, system_dirs_in_wal=("/srv/e/data",)),
                processes=(replace(process(), argv=(), environ={}),)), BACKUP,
    )  # fmt: skip
    assert "WAL directory /srv/e is or contains /srv/e/data" in str(problem)
    assert "Correct ETCD_WAL_DIR" in str(problem)


@pytest.mark.parametrize("backup", ["/var/lib/etcd", "/var/lib/etcd/backup"])
def test_backup_path_inside_the_data_directory_is_refused(backup: str) -> None:
    [problem] = check_host(FIT, PurePosixPath(backup))
    assert f"backup directory {backup} is inside" in str(problem)
    assert problem.code == "backup-inside-data"


def test_backup_linked_into_the_data_directory_is_refused() -> None:
    """The copy would grow while it is made, and be moved aside with the data."""
    [problem] = check_host(replace(FIT, machine=machine(0, backup_inside="/srv/etcd")), BACKUP)
    assert f"backup directory {BACKUP} is inside /srv/etcd" in str(problem)


def test_shared_backup_directory_is_refused() -> None:
    """Each host's backup has the same name, so the second host would mistake the first one's for its own."""
    at = {0: "nas:/export/backup", 1: "nas:/export/backup", 2: "nas:/export/backup/etcd-2", 3: "", 4: ""}
    hosts = [replace(FIT, name=name(n), machine=machine(n, backup_remote=where)) for n, where in at.items()]
    found = [check_backup_not_shared(host, hosts, BACKUP) for host in hosts]
    assert [len(problems) for problems in found] == [1, 1, 0, 0, 0]
    assert f"{BACKUP} is shared by {name(0)}, {name(1)} (nas:/export/backup)" in found[0][0].summary
    assert found[0][0].code == "backup-directory-shared"


def test_requorums_own_force_is_not_a_problem() -> None:
    assert check_host(replace(FIT, processes=(process(forced=True),), marker=recovery_marker()), BACKUP) == []


def test_exiting_process_does_not_imply_another_wal_directory() -> None:
    ending = replace(process(), argv=(), environ={})
    assert check_host(replace(FIT, conf=conf(0, ETCD_WAL_DIR="/wal"), processes=(ending,)), BACKUP) == []


def test_masked_unit_needs_no_environment_file() -> None:
    masked = replace(unit(load="masked"), environment_files=())
    assert check_host(replace(FIT, unit=masked), BACKUP) == []


@pytest.mark.parametrize(
    ("joiner", "expected", "code"),
    [
        (replace(emptied(1), unit=unit(load="masked")), "systemctl unmask etcd", "unit-masked"),
        (
            replace(emptied(1), machine=machine(1, etcd_version="3.5.16")),
            "3.5.16 here and 3.4.23 on",
            "etcd-version-mismatch",
        ),
        (replace(emptied(1), conf=conf(1, ETCD_NAME="m0")), "ETCD_NAME is m0", "member-name-duplicate"),
        (replace(emptied(1), machine=machine(1, clock=1_700_000_060.0)), "+60 s", "clock-skew"),
        (
            replace(emptied(1), machine=machine(1, data_exists=False, dangling_link="/d -> /e")),
            "no target: /d -> /e",
            "data-dir-missing",
        ),
    ],
)
def test_join_problem_is_reported(joiner: HostFacts, expected: str, code: str) -> None:
    [problem] = check_joinable(joiner, healthy(0), ())
    assert problem.code == code
    assert expected in str(problem)


OF_CONTAINERS = ("containers", "image", "network", "overlay2")
BY_ROOT = replace(unit("failed/failed"), user="root")


def joiner(entries: tuple[str, ...], **more: object) -> HostFacts:
    return replace(emptied(1), machine=machine(1, has_wal=False, data_entries=entries, **more))


@pytest.mark.parametrize(
    "host",
    [
        replace(joiner(OF_CONTAINERS), unit=BY_ROOT),
        joiner(OF_CONTAINERS, wrong_owner="/var/lib/etcd"),
        replace(joiner(OF_CONTAINERS), unit=replace(BY_ROOT, user="")),
    ],
    ids=["etcd is root", "not owned by etcd's user", "user unknown"],
)
def test_other_files_in_a_joiners_data_directory_are_accepted(host: HostFacts) -> None:
    """They stay where they are. A launcher may need them."""
    assert check_joinable(host, healthy(0), ()) == []


def test_emptied_wal_directory_with_unrelated_files_is_refused() -> None:
    at = {"conf": conf(1, ETCD_WAL_DIR="/data")}
    [problem] = check_joinable(replace(joiner((), wal_entries=("www", "0-0.wal.bak")), **at), healthy(0), ())  # type: ignore[arg-type]
    assert "WAL directory /data contains no etcd data, but it has other files: www." in str(problem)
    assert check_joinable(replace(joiner((), wal_entries=("0.tmp", "1-0.wal.broken")), **at), healthy(0), ()) == []  # type: ignore[arg-type]


def test_certificate_problems_are_included() -> None:
    expired = Problem("certificate-expired", name(1), "The peer certificate has expired.")
    assert check_joinable(emptied(1), healthy(0), (expired,)) == [expired]


@pytest.mark.parametrize(
    "survivor",
    [
        healthy(0, members(0, 2, learners=[2])),
        healthy(0, members(0, 2, learners=[2], unstarted=[2])),
        healthy(0, members(0, 2, unstarted=[2])),
        stopped(0, data(0, members(0, 2, learners=[2]))),
    ],
    ids=["learner", "unstarted learner", "unstarted voter", "read from its disk"],
)
def test_host_already_in_the_member_list_joins_first(survivor: HostFacts) -> None:
    """etcd adds no other member until that one is a running voter."""
    assert [is_added(emptied(n), survivor, ()) for n in (1, 2)] == [False, True]


def test_member_to_be_removed_does_not_count_as_added() -> None:
    assert not is_added(emptied(1), healthy(0), (member(1),))


@pytest.mark.parametrize(
    ("version", "crashes"), [("3.3.25", False), ("3.4.13", True), ("3.4.14", False), ("3.5.0", False)]
)
def test_etcd_that_crashes_when_forced_with_a_learner_is_refused(version: str, crashes: bool) -> None:
    learner = ConfChange(40, "add-learner", 0xB1, "m1", ())
    here = replace(stopped(0, data(0, changes=(learner,))), machine=machine(0, etcd_version=version))
    assert bool(check_forceable(here)) is crashes
    assert [one.code for one in check_forceable(here)] == ["force-crashes-with-learner"] * crashes
    assert check_forceable(replace(here, data=data(0))) == []


@pytest.mark.parametrize(("version", "noted"), [("3.4.23", False), ("3.5.2", True), ("3.5.3", False)])
def test_early_consistent_index_versions_get_a_note(version: str, noted: bool) -> None:
    assert bool(consistent_index_notes(replace(FIT, machine=machine(0, etcd_version=version)))) is noted


def test_member_list_that_cannot_be_edited_is_refused() -> None:
    text = (
        "name: m0\ndata-dir: /var/lib/etcd\n"
        "initial-advertise-peer-urls: http://10.0.0.10:2380\nadvertise-client-urls: http://10.0.0.10:2379\n"
        "initial-cluster: &members m0=http://10.0.0.10:2380\ninitial-cluster-token: *members\n"
    )
    config = units.parsed(
        {units.OWN: units.unit(f"ExecStart=/usr/bin/etcd --config-file {units.YAML}"), units.YAML: text}
    )
    [problem] = check_host(replace(stopped(0), conf=config), BACKUP)
    assert problem.code == "config-not-editable"
    assert f"{units.YAML}, line 5" in problem.summary


@pytest.mark.parametrize("read_only", [(), ("/var",)])
def test_a_read_only_file_system_points_to_the_kernels_log(read_only: tuple[str, ...]) -> None:
    host = replace(FIT, machine=machine(0, unwritable=("/var/lib/etcd",), read_only=read_only))
    [problem] = check_host(host, BACKUP)
    assert ("dmesg" in problem.remedy) == bool(read_only)
    assert ("chattr" in problem.remedy) != bool(read_only)


def test_a_yaml_file_whose_settings_were_read_is_supported():
    start = units.unit(f"ExecStart=/usr/bin/etcd --config-file {units.YAML}")
    config = units.parsed({units.OWN: start, units.YAML: units.YAML_TEXT})
    running = replace(process(), argv=("etcd", "--config-file", units.YAML))
    assert check_host(replace(healthy(0), conf=config, processes=(running,)), BACKUP) == []


@pytest.mark.parametrize(("seconds", "is_refused"), [(5, False), (-5, False), (6, True), (-6, True)])
def test_a_joiners_clock_may_differ_by_five_seconds(seconds, is_refused):
    host = replace(emptied(1), machine=machine(1, clock=FIT.machine.clock + seconds))
    remedies = [(problem.code, problem.remedy) for problem in check_joinable(host, healthy(0), ())]
    assert remedies == [("clock-skew", "Synchronize the two clocks.")] * is_refused


@pytest.mark.parametrize(
    ("fault", "fetches", "codes"),
    [
        ({}, True, []),
        ({"uid": 1000}, False, ["not-root"]),
        ({"backup_inside": "/srv/etcd"}, False, ["backup-inside-data"]),
        ({"backup_free": 1_999_999}, False, ["backup-no-space"]),
        ({"missing": ("tar",)}, True, ["programs-missing"]),
        ({"missing": ("tar", "unshare")}, False, []),
    ],
)
def test_a_member_that_is_left_alone_must_allow_a_backup(fault, fetches, codes):
    host = replace(healthy(0), machine=machine(0, **fault))
    problems = check_can_back_up(host, BACKUP, fetches=fetches)
    assert [(problem.code, problem.host) for problem in problems] == [(code, host.name) for code in codes]
