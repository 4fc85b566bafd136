"""What is read when, of hosts that are not there: each answers what the test says."""

from __future__ import annotations

import base64
import gzip
import hashlib
from dataclasses import dataclass, field, replace
from pathlib import Path, PurePosixPath
from types import SimpleNamespace

import pytest

from requorum.changes import WriteFile
from requorum.diagnosis.verdict import Verdict, diagnose
from requorum.engine.cluster import EtcdMember
from requorum.engine.survey import Surveyor, UnexpectedOutputError, foreign_urls
from requorum.etcd.config import env_file
from requorum.etcd.config.env_file import PATH as CONF
from requorum.etcd.storage.data_dir import DataDir
from requorum.facts.host import FactName, HostFacts, UnreachableHost
from requorum.remote import ConnectionLostError, DeadlineError, Output, RemoteError
from requorum.remote.result import as_text
from tests.unit.builders import (
    conf,
    data,
    deaf,
    emptied,
    facts,
    healthy,
    inventory,
    machine,
    name,
    peer,
    process,
    silent,
    survey,
)
from tests.unit.local_shell import LocalShell
from tests.unit.pods import pod_unit


def at(revision: int, host: HostFacts) -> HostFacts:
    assert host.api.status is not None
    return replace(host, api=replace(host.api, status=replace(host.api.status, revision=revision)))


@dataclass(frozen=True)
class Scripted(Surveyor):
    """A surveyor of hosts that are only told."""

    first: dict[str, HostFacts | UnreachableHost] = field(default_factory=dict)
    later: dict[str, HostFacts] = field(default_factory=dict)
    on_disk: DataDir | None = None
    logged: float | None = None

    def one_or_silent(self, name: str, known: HostFacts | UnreachableHost | None = None) -> HostFacts | UnreachableHost:
        return self.first[name]

    def again(self, facts: HostFacts, *nouns: FactName) -> HostFacts:
        if facts.name not in self.later:
            raise RemoteError(facts.name, expected="an answer", found="none", advice="")
        return self.later[facts.name]

    def data(self, facts: HostFacts) -> DataDir:
        assert self.on_disk is not None
        return self.on_disk

    def leader_lost(self, facts: HostFacts) -> float | None:
        return self.logged


@pytest.mark.parametrize(("last", "told"), [((2, 100), 1764062000.0), ((3, 101), None)], ids=["same log", "led since"])
def test_when_the_leader_was_lost_outlives_the_container_that_said_it(
    last: tuple[int, int], told: float | None
) -> None:
    """The liveness probe kills a pod while the operator reads the question: what was agreed to is still what there is."""
    first = survey(deaf(0))
    before = Scripted(dict.fromkeys(first), "/backup", first=first, on_disk=data(0), logged=1764062000.0)  # type: ignore[arg-type]
    before.all()
    [found] = replace(before, on_disk=data(0, last=last), logged=None).all().values()
    assert isinstance(found, HostFacts)
    assert found.data == replace(data(0, last=last), leader_lost=told)


@pytest.mark.parametrize(("later", "verdict"), [({}, Verdict.UNPROVEN), (None, Verdict.DEGRADED)])
def test_a_member_that_runs_and_does_not_answer_is_not_ahead_by_what_it_got_meanwhile(
    later: dict[str, HostFacts] | None, verdict: Verdict
) -> None:
    """Its clients cannot reach it, its peers can; data is read after the others were asked."""
    deaf = facts(0, processes=(process(),))
    first = survey(deaf, at(50, healthy(1)), at(50, healthy(2)))
    then = {name(n): at(60, healthy(n)) for n in (1, 2)} if later is None else later
    surveyor = Scripted(dict.fromkeys(first), "/backup", first=first, later=then, on_disk=data(0, revision=55))  # type: ignore[arg-type]
    assert diagnose(inventory(), surveyor.all()).verdict is verdict


@pytest.mark.parametrize("behind", ['"', " # gone"])
def test_a_slip_in_the_initial_cluster_is_told_where_a_host_is_silent(behind: str) -> None:
    """Etcd does not read it once it has data; where the silent member may listen is to be known."""
    wrong = facts(0, conf=conf(0, ETCD_INITIAL_CLUSTER=f"m0={peer(0)},m1={peer(1)}{behind}"))
    first = survey(replace(wrong, machine=machine(0, has_wal=False)), silent(1))
    surveyor = Scripted(dict.fromkeys(first), "/backup", first=first)  # type: ignore[arg-type]
    with pytest.raises(UnexpectedOutputError, match=f"{peer(1)}{behind}") as told:
        surveyor.all()
    assert (told.value.host, "ETCD_INITIAL_CLUSTER" in told.value.expected) == (name(0), True)


class Cut:
    """A remote on which everything hangs."""

    def batch(self, commands: dict[FactName, str], **_: object) -> dict[FactName, Output]:
        return {noun: Output(124, "", "") for noun in commands}


@dataclass(frozen=True)
class MadeAnewRemote:
    """A remote to a machine that was installed again; `more`: what is there besides. The survey asks its etcd's version."""

    more: str = ""

    def batch(self, commands: dict[FactName, str], **_: object) -> dict[FactName, Output]:
        said = {noun: Output(1, "", f"cat: {CONF}: No such file or directory\n{self.more}") for noun in commands}
        argv, environ = (base64.b64encode(words).decode() for words in (b"etcd\0--version\0", b"PATH=/bin\0"))
        return {**said, "process": Output(0, f"4242 99999 {argv} {environ} /system.slice/sshd.service\n", "")}


def test_a_machine_that_was_made_anew_is_given_up_where_it_is_declared_lost() -> None:
    """It answers, and has nothing to say of the cluster: no run went on, whatever was declared."""
    remotes, lost = {name(2): MadeAnewRemote()}, frozenset({name(2)})
    found = Surveyor(remotes, "/backup", lost=lost).all()[name(2)]  # type: ignore[arg-type]
    assert isinstance(found, UnreachableHost)
    assert not found.alive
    assert "No such file" in found.reason
    with pytest.raises(UnexpectedOutputError, match=r"made anew: .* or write `lost: true`"):
        Surveyor(remotes, "/backup").all()  # type: ignore[arg-type]
    data_there = {name(2): MadeAnewRemote("/var/lib/etcd/member is there\n")}
    with pytest.raises(UnexpectedOutputError, match="/var/lib/etcd/member is there"):
        Surveyor(data_there, "/backup", lost=lost).all()  # type: ignore[arg-type]


@pytest.mark.parametrize("noun", ["process", "mark", "lock"])
def test_no_answer_is_no_fact(noun: FactName) -> None:
    """Nothing would read as: no etcd lives, no recovery is under way, no other run holds the lock."""
    with pytest.raises(UnexpectedOutputError, match="no whole answer in time"):
        Surveyor({name(0): Cut()}, "/backup").again(facts(0), noun)  # type: ignore[dict-item]


@dataclass
class Says(Cut):
    """One that has this etcd.conf."""

    text: bytes

    def run(self, command: str, **_: object) -> Output:
        return Output(0, as_text(self.text), "", stdout_bytes=self.text)

    def batch(self, commands: dict[FactName, str], **_: object) -> dict[FactName, Output]:
        return dict.fromkeys(commands, self.run(""))


def test_a_pods_etcd_conf_that_its_shell_reads_otherwise_is_refused() -> None:
    """The data was looked for in a directory of another name, was not there, and the member counted as gone."""
    surveyor = Surveyor({name(0): Says(b"ETCD_DATA_DIR=/var/lib/etcd/   # ssd\n")}, "/backup")  # type: ignore[dict-item]
    assert surveyor.again(facts(0), "conf").conf.data_dir.endswith("# ssd"), "systemd knows no such comment"
    with pytest.raises(UnexpectedOutputError, match=r"etcd\.conf, line 1: .* the pod sources this file"):
        surveyor.again(facts(0, unit=pod_unit()), "conf")


def test_a_comment_in_latin_1_is_no_reason_not_to_edit_etcd_conf(tmp_path: Path) -> None:
    """It seemed to be edited by somebody else, each time; for a joiner, after the force."""
    text, path = "# der Schlüssel\nETCD_NAME=m0\n".encode("latin-1"), tmp_path / "etcd.conf"
    path.write_bytes(text)
    says = Says(text)
    run = SimpleNamespace(remotes={name(0): says}, survey={name(0): facts(0)})
    member = EtcdMember(run, name(0))  # type: ignore[arg-type]
    read = Surveyor({name(0): says}, "/backup").again(facts(0), "conf").conf  # type: ignore[dict-item]
    assert read == member.conf == member.conf_in(PurePosixPath("/copy"))
    assert read.sha256 == hashlib.sha256(text).hexdigest()
    change = WriteFile(name(0), str(path), read.edited({"ETCD_NAME": "m1"}), before=read.text)
    assert " # der Schl\\xfcssel\n-ETCD_NAME=m0\n" in change.describe()
    assert change.do(LocalShell())
    assert path.read_bytes() == text.replace(b"m0", b"m1")


def test_members_that_cannot_be_told_are_refused_with_their_line() -> None:
    """Who is not looked for there may live."""
    read = env_file.parse("# ours\nETCD_INITIAL_CLUSTER=a=https://10.0.0.1:2380 b=https://10.0.0.2:2380\n")
    with pytest.raises(UnexpectedOutputError, match=r"etcd\.conf, line 2: NAME=URL in ETCD_INITIAL_CLUSTER"):
        foreign_urls([facts(0, conf=read)])


@dataclass
class Slow:
    """A remote that cannot read the database, and on which the log does not come whole, or is empty."""

    error: RemoteError | None
    asked: int = 0

    def run(self, script: str, **_: object) -> Output:
        return Output(1, "", "Input/output error")

    def fetch(self, script: str, to: Path, **_: object) -> str:
        self.asked += 1
        if self.error is not None:
            raise self.error
        to.write_bytes(gzip.compress(b""))
        return ""


@pytest.mark.parametrize("kind", [DeadlineError, ConnectionLostError, RemoteError])
def test_what_did_not_come_is_not_read_and_what_came_damaged_is_damaged(kind: type[RemoteError]) -> None:
    """Asking again at once would cost as long again."""
    error = kind(name(0), expected="the log to come within 60 s", found="that it did not", advice="is it overloaded?")
    late, damaged = Slow(error), Slow(None)
    found = Surveyor({name(0): late}, "/backup").data(facts(0))  # type: ignore[dict-item]
    assert (found.unread, late.asked) == (True, 1)
    assert "within 60 s" in found.error
    found = Surveyor({name(0): damaged}, "/backup").data(facts(0))  # type: ignore[dict-item]
    assert (found.unread, damaged.asked) == (False, 2)
    assert "Input/output error" in found.error


@pytest.mark.parametrize(("other", "asked"), [(healthy(0), 0), (deaf(0), 1)], ids=["quorum", "none"])
def test_an_old_copy_is_fetched_only_where_no_quorum_answers(other: HostFacts, asked: int) -> None:
    """Beside a quorum nobody asks what it holds, and its log may be large."""
    remote = Slow(ConnectionLostError(name(1), expected="the log", found="that it did not come", advice="look"))
    copy = machine(1, has_wal=False, near_by=("/var/lib/etcd/member.bak",))
    first = survey(other, replace(emptied(1), machine=copy))
    Scripted({name(0): Cut(), name(1): remote}, "/backup", first=first, on_disk=data(0)).all()  # type: ignore[dict-item]
    assert remote.asked == asked
