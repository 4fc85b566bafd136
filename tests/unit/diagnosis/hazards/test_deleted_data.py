"""A data directory that was deleted, moved or replaced under a living etcd: the disk is not believed."""

from __future__ import annotations

from dataclasses import replace

import pytest

from requorum.diagnosis.hazards.deleted_data import deleted_data_warning
from requorum.diagnosis.verdict import Diagnosis, Verdict, diagnose
from requorum.facts.host import HostFacts
from requorum.facts.open_files import OpenFile
from requorum.facts.process import Process
from tests.unit.builders import (
    THREE,
    conf,
    data,
    emptied,
    facts,
    healthy,
    inventory,
    machine,
    members,
    name,
    process,
    silent,
    stopped,
    survey,
)

MEMBER = "/var/lib/etcd/member"
DELETED = (OpenFile(9, f"{MEMBER}/snap/db (deleted)"), OpenFile(13, f"{MEMBER}/wal/0-0.wal (deleted)"))
MOVED = (OpenFile(13, "/var/lib/etcd/old/wal/0-0.wal"), OpenFile(9, "/var/lib/etcd/old/snap/db"))
HIDDEN = (OpenFile(9, f"{MEMBER}/snap/db (not seen from the host)"),)


def holding(of: HostFacts, files: tuple[OpenFile, ...] = DELETED) -> HostFacts:
    return replace(of, processes=(replace(process(), only_open=files),))


def gone(n: int, files: tuple[OpenFile, ...] = DELETED) -> HostFacts:
    """A member that has lost its quorum, and its data directory."""
    return holding(facts(n, machine=machine(n, has_wal=False)), files)


def refused(found: Diagnosis) -> str:
    assert (found.verdict, found.path, found.survivor) == (Verdict.UNPROVEN, False, "")
    return "\n".join((*found.proof, *found.advice))


@pytest.mark.parametrize("lost", [(), (1,), (1, 2)])
def test_deleted_data_of_a_living_member_is_not_gone(lost: tuple[int, ...]) -> None:
    """Finding: the member that held the most was stopped, and an older one forced. Declared lost or not: it lives."""
    hosts = survey(stopped(0), gone(1), silent(2) if 2 in lost else emptied(2))
    said = refused(diagnose(inventory(lost=lost), hosts))
    assert f"{name(1)}: do not stop or restart etcd there" in said
    assert "cp /proc/100/fd/9 /root/etcd-100/db && cp /proc/100/fd/13 /root/etcd-100/0-0.wal" in said
    assert f"install -d -m 700 -o etcd {MEMBER} {MEMBER}/snap {MEMBER}/wal" in said
    assert f"{name(0)}: systemctl start etcd" in said


def test_an_older_copy_under_a_living_member_is_not_its_data() -> None:
    """Finding: what the disk showed was taken for intact, and forced; the process knew more."""
    alone = holding(facts(0, data=data(0)))
    said = refused(diagnose(inventory(), survey(alone, emptied(1), emptied(2))))
    assert "if that brings no quorum: stop etcd, put what was saved into /var/lib/etcd/member/snap (db)" in said
    assert f"mv -T {MEMBER} {MEMBER}.found && install -d" in said
    assert f"{name(1)}: systemctl disable --now etcd" in said


@pytest.mark.parametrize(
    ("files", "cure"),
    [(MOVED, f"mv -T /var/lib/etcd/old {MEMBER} (first"), (HIDDEN, "findmnt -T /var/lib/etcd")],
)
def test_what_was_merely_moved_or_hidden_is_put_back(files: tuple[OpenFile, ...], cure: str) -> None:
    said = refused(diagnose(inventory(), survey(stopped(0), gone(1, files), emptied(2))))
    assert cure in said
    assert "fd/9" not in said


def test_a_quorum_is_not_believed_beside_it() -> None:
    """Emptied hosts have founded it, perhaps; as a failed member this one would be fenced, and end."""
    said = refused(diagnose(inventory(), survey(gone(0), healthy(1, leader=1), healthy(2, leader=1))))
    assert f"whether the members that answer ({name(1)}, {name(2)}) hold your data" in said


def test_a_member_that_answers_is_told_and_the_cluster_stays_healthy() -> None:
    one = holding(healthy(1))
    found = diagnose(inventory(), survey(healthy(0), one, healthy(2)))
    assert (found.verdict, found.path) == (Verdict.HEALTHY, True)
    assert ": ".join(deleted_data_warning(one)) in found.proof
    assert "only while all other members answer" in deleted_data_warning(one)[1]
    assert deleted_data_warning(healthy(0)) == ("", "")


def test_a_joiner_does_not_get_its_data_from_such_a_member() -> None:
    """It reads the directory for that: it would send nothing, or what somebody has put there."""
    leads, follows = (
        diagnose(inventory(), survey(healthy(0, leader=n), holding(healthy(1, leader=n)), emptied(2))) for n in (1, 0)
    )
    assert (leads.verdict, leads.path) == (Verdict.DEGRADED, False)
    assert "etcdctl move-leader a0" in "\n".join(leads.advice)
    assert (follows.verdict, follows.path, follows.survivor) == (Verdict.DEGRADED, True, name(0))


def test_nor_does_a_host_that_is_no_member_any_more() -> None:
    two = members(0, 1)
    found = diagnose(inventory(), survey(healthy(0, two, leader=1), holding(healthy(1, two, leader=1)), emptied(2)))
    assert (found.joiners, found.path) == ((name(2),), False)
    assert "etcdctl move-leader a0" in "\n".join(found.advice)


def test_the_only_member_is_never_to_be_stopped_before_it_is_saved() -> None:
    _, said = deleted_data_warning(holding(healthy(0, members(0))))
    assert "kill -STOP 100 && mkdir -p /root/etcd-100 && cp " in said
    assert "only while all other members" not in said
    put, _, ends = said.partition("kill -KILL 100")  # etcd starts again at once, on whatever lies there
    assert ("put what was saved into" in put, "and start etcd, unless it starts by itself" in ends) == (True, True)


LOG = (OpenFile(13, "/srv/wal/0-0.wal"),)
FLAGGED = Process(100, 1, ("etcd", "--wal-dir=/srv/wal"), {}, "", LOG)
BEFORE_AN_EDIT = Process(100, 1, ("etcd",), {"ETCD_WAL_DIR": "/srv/wal"}, "", LOG)


def test_another_etcd_or_a_log_that_is_meant_to_lie_elsewhere_is_no_such_case() -> None:
    """Each has words of its own."""
    other = Process(100, 1, ("etcd", "--data-dir", "/tmp/dev.etcd"), {}, "", DELETED)
    for living in (other, FLAGGED, BEFORE_AN_EDIT):
        assert deleted_data_warning(replace(healthy(0), conf=conf(0, THREE), processes=(living,))) == ("", "")
    deleted = replace(BEFORE_AN_EDIT, only_open=(OpenFile(13, "/srv/wal/0-0.wal (deleted)"),))
    assert "cp /proc/100/fd/13" in deleted_data_warning(replace(healthy(0, members(0)), processes=(deleted,)))[1]


@pytest.mark.parametrize("living", [FLAGGED, BEFORE_AN_EDIT])
def test_the_log_of_a_living_member_is_not_gone_since_etcd_conf_says_another_place(living: Process) -> None:
    """Finding: `mv -T` was told, which takes the log from etcd; and by a flag's log, the member counted as lost."""
    one = replace(facts(1, machine=machine(1, has_wal=False)), processes=(living,))
    said = refused(diagnose(inventory(), survey(stopped(0), one, emptied(2))))
    assert f"{name(1)}: do not stop or restart etcd there; write ETCD_WAL_DIR=/srv/wal into /etc/etcd/etcd.conf" in said
    assert "mv -T" not in said
