"""Data on a host without a log: it may be the member's, and hold the most."""

from __future__ import annotations

import subprocess
from dataclasses import replace
from pathlib import Path

import pytest

from requorum.diagnosis.hazards.misplaced_data import set_aside_command
from requorum.diagnosis.hazards.stale_copies import drop_stale_copies
from requorum.diagnosis.start_failures import GONE
from requorum.diagnosis.survivor import candidates
from requorum.diagnosis.verdict import Diagnosis, Verdict, diagnose
from requorum.etcd.storage.backend import read_image
from requorum.etcd.storage.data_dir import DataDir, inspect_data, unreadable
from requorum.facts.host import HostFacts
from requorum.facts.nearby_data import NearbyData
from tests.unit.builders import (
    STOPPED,
    conf,
    data,
    deaf,
    emptied,
    healthy,
    inventory,
    machine,
    members,
    name,
    silent,
    stopped,
    survey,
)
from tests.unit.facts.samples import VERSIONS, Sample

BAK = "/var/lib/etcd/member.bak"


def near(*paths: str, **more: object) -> HostFacts:
    """etcd-1, stopped, whose data is gone, and data of etcd lies in these folders."""
    return replace(emptied(1, STOPPED), machine=machine(1, has_wal=False, near_by=paths, **more))


def bare(revision: int) -> HostFacts:
    """etcd-1 with a database that has no log; the survivor's is at revision 50."""
    return replace(near(data_entries=("member",)), db_only_revision=revision)


def found(one: HostFacts, *, lost: bool = False) -> Diagnosis:
    return diagnose(inventory(lost=[1] if lost else []), survey(deaf(0), one, emptied(2)))


def started(*paths: str) -> HostFacts:
    """etcd-1, emptied by hand, whose etcd has started since: nothing was ever written to its data."""
    own = data(1, last=(2, 4), commit=4, consistent=4, revision=1, unwritten=True)
    return stopped(1, own) if not paths else replace(stopped(1, own), machine=machine(1, near_by=paths))


@pytest.mark.parametrize(
    ("host", "says"),
    [
        (near(BAK), f"data of etcd lies in {BAK}"),
        (started(BAK), f"data of etcd lies in {BAK}"),
        (bare(51), "at revision 51"),
        (near(near_cut=True), "were not looked through within 10 s"),
    ],
)
def test_nothing_is_forced_beside_data_that_lies_elsewhere(host: HostFacts, says: str) -> None:
    refused = found(host)
    assert (refused.verdict, refused.acts) == (Verdict.UNPROVEN, False)
    assert says in "\n".join(refused.proof)
    assert any(f"{name(1)}: " in line and says in line and "lost: true" in line for line in refused.advice)
    given_up = found(host, lost=True)
    assert (given_up.verdict, given_up.acts) == (Verdict.LOST, True)
    assert f"what lies on {name(1)} was not looked at" in given_up.loss
    assert says in given_up.loss


@pytest.mark.parametrize("host", [near(BAK), bare(51)], ids=["moved aside", "without its log"])
def test_nor_beside_that_of_a_host_that_joined_after_the_newest_log_ended(host: HostFacts) -> None:
    """It took a lost member's place while the one that is left was down, whose log knows nothing of it."""
    hosts = survey(stopped(0, data(0, members(0, 2, 3))), host, silent(2), silent(3))
    refused = diagnose(inventory(4, lost=[2, 3]), hosts)
    assert (refused.verdict, refused.acts) == (Verdict.UNPROVEN, False)
    assert any(line.startswith(f"{name(1)}: ") and "lost: true" in line for line in refused.advice)
    given_up = diagnose(inventory(4, lost=[1, 2, 3]), hosts)
    assert (given_up.verdict, given_up.survivor, given_up.acts) == (Verdict.LOST, name(0), True)


def test_a_database_is_held_against_databases_and_the_rest_of_the_logs_is_named() -> None:
    """Finding: *no member that has its log is beyond 45*, whose log went 10 entries further than its database."""
    held = data(0, last=(2, 100), consistent=90, revision=45)
    refused = diagnose(inventory(), survey(deaf(0, held), bare(46), emptied(2)))
    [advice] = [line for line in refused.advice if "find its log" in line]
    assert "no database beside a log is beyond 45 (with the entries that only the logs hold yet: 55 at most)" in advice


@pytest.mark.parametrize("host", [bare(0), bare(50), emptied(1), started()])
def test_a_database_that_holds_no_more_holds_nothing_back(host: HostFacts) -> None:
    assert found(host).verdict is Verdict.LOST
    assert "not looked at" not in found(host, lost=True).loss


def test_a_quorum_that_answers_needs_no_other_data() -> None:
    hosts = survey(healthy(0), near(BAK), healthy(2))
    degraded = diagnose(inventory(), hosts)
    assert (degraded.verdict, degraded.acts) == (Verdict.DEGRADED, True)
    assert [member.id for member in degraded.removals] == [members(1)[0].id]


def test_it_is_named_where_no_host_has_its_data() -> None:
    refused = diagnose(inventory(), survey(near(BAK), silent(0), silent(2)))
    assert refused.verdict is Verdict.UNPROVEN
    assert f"{name(1)}: {GONE}; data of etcd lies in {BAK}" in refused.proof
    assert "put it back" in refused.advice[0]


def log(n: int, **more: object) -> DataDir:
    """The survivor's, of etcds that had started by 900, or what is copied: it ends in entry 60, and was written before."""
    if n == 0:
        return replace(data(0, samples={32: (2, 7)}), last_start=900)
    told = {"last": (2, 60), "commit": 60, "consistent": 60, "revision": 40, "samples": {32: (2, 7)}, **more}
    return replace(data(n, **told), last_start=800)  # type: ignore[arg-type]


SHARED = frozenset({name(0)})


def beside(copy: DataDir, *, own: HostFacts | None = None, shared: frozenset[str] = SHARED) -> Diagnosis:
    """What is found where etcd-1 is emptied, and this lies near by."""
    host = replace(own or near(BAK), near=(NearbyData(BAK, copy, shared),))
    return diagnose(inventory(), survey(deaf(0, log(0)), host, emptied(2)))


@pytest.mark.parametrize("own", [near(BAK), started(BAK)])
def test_an_old_copy_holds_nothing_back(own: HostFacts) -> None:
    lost = beside(log(1), own=own)
    assert (lost.verdict, lost.acts) == (Verdict.LOST, True)
    told = (
        f"{name(1)}: {BAK} is an old copy, and holds nothing new: it ends in entry 60 of term 2, at revision 40, and "
    )
    assert any(line.startswith(told) for line in lost.proof)
    assert beside(log(2)).acts, "of whichever member"
    assert beside(log(1, listed=members(1))).acts, "also from when that was the only one"
    assert beside(log(1, last=(2, 100), commit=99, consistent=99, revision=50)).acts, "the same entries"


@pytest.mark.parametrize(
    "copy",
    [
        log(1, last=(2, 101)),
        log(1, last=(3, 60)),
        log(1, last=(1, 101)),
        log(1, revision=51),
        log(1, cluster=0xC2),
        log(1, samples={32: (2, 8)}),
        log(1, revision=5),  # no 39 entries make 45 revisions: a snapshot was restored
        log(1, error="its log cannot be read"),
        unreadable("the line broke", unread=True),
        replace(log(1), last_start=901),  # of a cluster that emptied hosts have founded later
        replace(log(1), last_start=0),
    ],
)
def test_a_copy_that_may_hold_more_is_not_passed_over(copy: DataDir) -> None:
    refused = beside(copy)
    assert (refused.verdict, refused.acts) == (Verdict.UNPROVEN, False)
    assert any("put it back" in line for line in refused.advice)


@pytest.mark.parametrize("version", VERSIONS)
def test_an_old_copy_of_real_members(version: str) -> None:
    """The one whose log ends first stands for the copy."""
    sample = Sample(version)
    read = [inspect_data(sample.segments(member), read_image(sample.db(member))) for member in ("m0", "m1", "m2")]
    ranked = sorted(read, key=lambda one: one.last or (0, 0))
    for copy, own, old in ((ranked[0], ranked[-1], True), (ranked[-1], ranked[0], False)):
        holder, host = deaf(0, own), replace(near(BAK), near=(NearbyData(BAK, copy, SHARED),))
        [newest] = candidates([holder], keep_tail=True)
        found, told = drop_stale_copies(survey(holder, host), newest)
        assert (len(told), found[name(1)]) == (
            (1, replace(host, machine=machine(1, has_wal=False))) if old else (0, host)
        )


def test_a_copy_without_a_record_in_common_is_not_passed_over() -> None:
    """All hosts were emptied, and the cluster that they founded has come further since than the old one had."""
    assert beside(log(1), shared=frozenset()).verdict is Verdict.UNPROVEN


def test_a_copy_is_not_held_against_a_log_that_is_never_forced() -> None:
    """The learner's goes on behind the copy; what would be forced ends before it."""
    listed = members(0, 1, 2, learners=[2])
    own = data(0, listed, last=(2, 50), commit=50, consistent=50, revision=30, samples={32: (2, 7)})
    learner = log(2, listed=listed, last=(2, 100), commit=100, consistent=100, revision=50)
    host = replace(near(BAK), near=(NearbyData(BAK, log(1, listed=listed), frozenset({name(0), name(2)})),))
    refused = diagnose(inventory(accept_loss=True), survey(deaf(0, own), host, deaf(2, learner)))
    assert (refused.verdict, refused.acts) == (Verdict.UNPROVEN, False)
    assert any(f"data of etcd lies in {BAK}, and none" in line for line in refused.advice)


def test_of_several_copies_the_one_that_may_hold_more_is_told() -> None:
    host = replace(
        near("/old", BAK), near=(NearbyData("/old", log(1), SHARED), NearbyData(BAK, log(1, last=(2, 101)), SHARED))
    )
    refused = diagnose(inventory(), survey(deaf(0, log(0)), host, emptied(2)))
    assert any(f"data of etcd lies in {BAK}, and none" in line for line in refused.advice)


def test_a_log_in_its_usual_place_is_not_gone_since_etcd_conf_says_another_one() -> None:
    """ETCD_WAL_DIR was written into etcd.conf, and the log not moved: the member counted as lost, and another was forced."""
    one = replace(near("/var/lib/etcd/member/wal", data_entries=("member",)), conf=conf(1, ETCD_WAL_DIR="/fast/wal"))
    refused = found(one)
    assert (refused.verdict, refused.acts) == (Verdict.UNPROVEN, False)
    assert "a log lies in /var/lib/etcd/member/wal, and none in /fast/wal" in "\n".join(refused.advice)


AWAY = "mv --backup=numbered -T /var/lib/etcd/member /var/lib/etcd/openshift-backup-member && "


@pytest.mark.parametrize(
    ("host", "back"),
    [
        (near(BAK), f"`mv -T {BAK} /var/lib/etcd/member`)"),
        (near(BAK, data_entries=("member",)), f"`test -d {BAK} && {AWAY}mv -T {BAK} /var/lib/etcd/member`)"),
        (
            near("/var/lib/etcd/member/old", data_entries=("member",)),
            f"`test -d /var/lib/etcd/member/old && {AWAY}mv -T /var/lib/etcd/openshift-backup-member/old /var/lib/etcd/member`)",
        ),
        (
            near("/var/lib/etcd.old/member", data_there=False),
            "`mv -T /var/lib/etcd.old /var/lib/etcd`",
        ),
        (near("/var/lib/etcd/x/member"), "/var/lib/etcd/member`, or ETCD_DATA_DIR=/var/lib/etcd/x in /etc/etcd/etcd.conf"),
    ],
)  # fmt: skip
def test_how_data_is_put_back(host: HostFacts, back: str) -> None:
    """Whatever an emptied etcd has made there is not written over, and data in it not lost sight of."""
    (advice,) = (line for line in found(host).advice if "put it back" in line)
    assert back in advice
    assert (
        f"`mv --backup=numbered -T {host.machine.near_by[0]} {host.machine.near_by[0].rpartition('/')[0]}/openshift-backup-"
        in advice
    )


def test_data_is_set_aside_as_often_as_it_is_told(tmp_path: Path) -> None:
    """An emptied host makes new data each time that its etcd starts; none of it is lost."""
    for turn in "123":
        (tmp_path / "member").mkdir()
        (tmp_path / "member/db").write_text(turn, encoding="utf-8")
        subprocess.run(["bash", "-c", set_aside_command(f"{tmp_path}/member")], check=True)
    assert sorted(path.read_text(encoding="utf-8") for path in tmp_path.glob("openshift-backup-member*/db")) == [*"123"]


def test_data_that_was_put_back_is_not_set_aside_by_the_same_command(tmp_path: Path) -> None:
    for folder, text in {"member": "fresh", "member.bak": "old"}.items():
        (tmp_path / folder).mkdir()
        (tmp_path / folder / "db").write_text(text, encoding="utf-8")
    (advice,) = (line for line in found(near(BAK, data_entries=("member",))).advice if "put it back" in line)
    command = advice.partition("put it back (`")[2].partition("`")[0].replace("/var/lib/etcd", str(tmp_path))
    assert [subprocess.run(["bash", "-c", command], check=False).returncode for _ in "12"] == [0, 1]
    assert (tmp_path / "member/db").read_text(encoding="utf-8") == "old"
