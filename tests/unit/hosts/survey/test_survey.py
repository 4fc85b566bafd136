"""What the survey reads and when, tested with fake hosts."""

import hashlib
import threading
from dataclasses import dataclass, replace
from pathlib import Path, PurePosixPath
from types import SimpleNamespace

import pytest

from requorum.etcd.config.env_file import PATH as CONF
from requorum.etcd.storage.data_dir import DataDir
from requorum.hosts.changes.files import WriteFile
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.facts.host import FactName, HostFacts
from requorum.hosts.facts.without_member import HostWithoutMember
from requorum.hosts.recovery.fixtures.cluster import EtcdMember
from requorum.hosts.survey.addresses import foreign_urls
from requorum.hosts.survey.surveyor import Surveyor
from requorum.offline.logs.contact import Event, Kind
from requorum.remote import ConnectionLostError, DeadlineError, Output, RemoteError, UnexpectedOutputError
from requorum.remote.result import as_text
from requorum.run.unknown import UnreachableHost
from requorum.run.verdict import Verdict
from tests.unit.builders import (
    conf,
    data,
    emptied,
    facts,
    healthy,
    inventory,
    leaderless,
    machine,
    name,
    parse_conf,
    peer,
    process,
    survey,
    unreachable,
)
from tests.unit.etcd.units import RHEL, VENDOR, unit
from tests.unit.hosts.facts.fake_systemd_host import printed_files
from tests.unit.hosts.survey.scripted_host import Scripted
from tests.unit.local_shell import LocalShell, StreamsByFetch
from tests.unit.pods import pod_unit


def at(revision: int, host: HostFacts) -> HostFacts:
    assert host.api.status is not None
    return replace(host, api=replace(host.api, status=replace(host.api.status, revision=revision)))


@pytest.mark.parametrize(
    ("processes", "is_read"),
    [((process(),), False), ((process(started=6000),), True), ((), True)],
    ids=["same process", "restarted", "stopped"],
)
def test_a_later_survey_asks_how_etcd_ended_unless_it_has_kept_running(
    monkeypatch: pytest.MonkeyPatch, processes: tuple[object, ...], is_read: bool
) -> None:
    known, asked = survey(replace(leaderless(0), processes=(process(),))), []
    now = survey(replace(leaderless(0), processes=processes))
    monkeypatch.setattr(Scripted, "_read_ending", lambda _, facts: asked.append(facts.name) or "")
    Scripted(dict.fromkeys(now), "/backup", first=now, on_disk=data(0)).all(known)
    assert asked == [name(0)] * is_read


def test_an_unchanged_host_is_not_read_again() -> None:
    known, now = survey(leaderless(0), emptied(1)), survey(healthy(0), healthy(1))
    surveyor = Scripted(dict.fromkeys(now), "/backup", first=now, on_disk=data(0))
    again = surveyor.all(known, lambda facts: facts.name == name(1))
    assert [facts.api.is_healthy for facts in again.values()] == [True, False]


@pytest.mark.parametrize("later", [(), (Event(1764062100.0, Kind.RESTARTED),)], ids=["no log", "next container"])
def test_service_log_outlives_the_container_that_wrote_it(later: tuple[Event, ...]) -> None:
    """The liveness probe may kill a pod while the operator reads the prompt."""
    first, lost = survey(leaderless(0)), Event(1764062000.0, Kind.LOST_LEADER)
    before = Scripted(dict.fromkeys(first), "/backup", first=first, on_disk=data(0), logged=(lost,))  # type: ignore[arg-type]
    before.all()
    [facts] = replace(before, logged=later).all().values()
    assert isinstance(facts, HostFacts)
    assert facts.contact == (lost, *later)


@pytest.mark.parametrize(("later", "verdict"), [({}, Verdict.UNPROVEN), (None, Verdict.DEGRADED)])
def test_unhealthy_running_member_is_not_ahead_because_it_was_read_later(
    later: dict[str, HostFacts] | None, verdict: Verdict
) -> None:
    """Its peers can reach it although clients cannot, and its data is read after the others were queried."""
    deaf = facts(0, processes=(process(),))
    first = survey(deaf, at(50, healthy(1)), at(50, healthy(2)))
    then = {name(n): at(60, healthy(n)) for n in (1, 2)} if later is None else later
    surveyor = Scripted(dict.fromkeys(first), "/backup", first=first, later=then, on_disk=data(0, revision=55))  # type: ignore[arg-type]
    assert diagnose(inventory(), surveyor.all()).verdict is verdict


@pytest.mark.parametrize("suffix", ['"', " # gone"])
def test_malformed_initial_cluster_is_reported_if_a_host_is_unreachable(suffix: str) -> None:
    """etcd ignores the setting once it has data, but the survey needs it to probe the unreachable member."""
    wrong = facts(0, conf=conf(0, ETCD_INITIAL_CLUSTER=f"m0={peer(0)},m1={peer(1)}{suffix}"))
    first = survey(replace(wrong, machine=machine(0, has_wal=False)), unreachable(1))
    surveyor = Scripted(dict.fromkeys(first), "/backup", first=first)  # type: ignore[arg-type]
    with pytest.raises(UnexpectedOutputError, match="NAME=URL") as raised:
        surveyor.all()
    assert raised.value.found == f"{peer(1)}{suffix}".replace("gone", "[redacted]")
    assert (raised.value.host, "ETCD_INITIAL_CLUSTER" in raised.value.expected) == (name(0), True)


class TimingOut:
    """A remote on which every command times out."""

    def batch(self, commands: dict[FactName, str], **_: object) -> dict[FactName, Output]:
        return {fact: Output(124, "", "") for fact in commands}


@dataclass
class Reprovisioned:
    """A host that has etcd's unit, but not its configuration file. `more` is added to the output of discovery."""

    more: str = ""

    def batch(self, commands: dict[FactName, str], **_: object) -> dict[FactName, Output]:
        files = printed_files({VENDOR: unit(f"EnvironmentFile=-{CONF}", RHEL)}) + f"missing={CONF}\n"
        found = f"runtime=service etcd.service\n{self.more}unit=etcd.service\nfragment={VENDOR}\n{files}end=yes\n"
        return dict.fromkeys(commands, Output(0, found, ""))

    def run(self, script: str, **_: object) -> Output:
        assert script.startswith("#: search for etcd's data")
        return Output(0, "searched=yes\n", "")


def test_reprovisioned_host_counts_as_lost_if_declared_lost() -> None:
    """It responds over SSH, but knows nothing about the cluster, and must not block the run."""
    remotes, lost = {name(2): Reprovisioned()}, frozenset({name(2)})
    found = Surveyor(remotes, "/backup", lost=lost).all()[name(2)]  # type: ignore[arg-type]
    assert isinstance(found, HostWithoutMember)
    assert (found.alive, found.stop_command) == (False, "systemctl stop etcd.service")
    assert f"{CONF}, which does not exist" in found.reason
    with pytest.raises(UnexpectedOutputError, match=r"(?s)reprovisioned, .*Or name it with `--lost`"):
        Surveyor(remotes, "/backup").all()  # type: ignore[arg-type]


def test_host_with_data_counts_as_lost_only_if_declared_lost_and_idle() -> None:
    remotes = {name(2): Reprovisioned("data=/var/lib/etcd/member\n")}
    with pytest.raises(UnexpectedOutputError, match="etcd data in /var/lib/etcd/member"):
        Surveyor(remotes, "/backup").all()
    lost = frozenset({name(2)})
    assert Surveyor(remotes, "/backup", lost=lost).read_or_unreachable(name(2)).folders == ("/var/lib/etcd/member",)
    remotes[name(2)].more += "process=7 /system.slice/etcd.service\n"
    with pytest.raises(UnexpectedOutputError):
        Surveyor(remotes, "/backup", lost=lost).read_or_unreachable(name(2))


@pytest.mark.parametrize("fact", ["process", "mark", "lock", "machine"])
def test_timeout_is_not_parsed_as_a_fact(fact: FactName) -> None:
    """Empty output would mean that no etcd is running, no recovery is under way, and the lock is free."""
    with pytest.raises(UnexpectedOutputError, match="no complete output in time"):
        Surveyor({name(0): TimingOut()}, "/backup").again(facts(0), fact)  # type: ignore[dict-item]


@dataclass
class CutShort:
    """A remote whose first `times` commands time out just before their output is complete."""

    times: int

    def batch(self, commands: dict[FactName, str], **_: object) -> dict[FactName, Output]:
        self.times -= 1
        return dict.fromkeys(commands, Output(124, "partial", "") if self.times >= 0 else Output(0, "whole", ""))


def test_machine_facts_that_time_out_are_read_again_and_never_used(monkeypatch: pytest.MonkeyPatch) -> None:
    """Their last lines say whether a recovery has saved a WAL segment, and would parse as "no" if they were missing."""
    monkeypatch.setattr("requorum.hosts.facts.machine.system.parse", lambda text, **_: machine(0, hostname=text))
    assert Surveyor({name(0): CutShort(1)}, "/backup").again(facts(0), "machine").machine.hostname == "whole"
    with pytest.raises(UnexpectedOutputError, match="no complete output in time"):
        Surveyor({name(0): CutShort(2)}, "/backup").again(facts(0), "machine")


@dataclass
class WithConfig(TimingOut):
    """A remote that has this etcd.conf."""

    text: bytes

    def run(self, command: str, **_: object) -> Output:
        return Output(0, as_text(self.text), "", stdout_bytes=self.text)

    def batch(self, commands: dict[FactName, str], **_: object) -> dict[FactName, Output]:
        return dict.fromkeys(commands, Output(0, printed_files({CONF: self.text}), ""))


def test_pod_config_is_read_as_a_shell_reads_it() -> None:
    """Otherwise the data would be looked for in the wrong directory, and the member would count as empty."""
    surveyor = Surveyor({name(0): WithConfig(b"ETCD_DATA_DIR=/var/lib/etcd/   # ssd\n")}, "/backup")  # type: ignore[dict-item]
    assert surveyor.again(facts(0), "conf").conf.data_dir.endswith("# ssd"), "systemd has no trailing comments"
    assert surveyor.again(facts(0, unit=pod_unit()), "conf").conf.data_dir == "/var/lib/etcd"


def test_latin_1_comment_does_not_prevent_editing_the_config(tmp_path: Path) -> None:
    """If the bytes were not preserved, the file would always seem to have been edited concurrently."""
    text, path = "# der Schlüssel\nETCD_NAME=m0\n".encode("latin-1"), tmp_path / "etcd.conf"
    path.write_bytes(text)
    remote = WithConfig(text)
    read = Surveyor({name(0): remote}, "/backup").again(facts(0), "conf").conf  # type: ignore[dict-item]
    run = SimpleNamespace(remotes={name(0): LocalShell()}, survey={name(0): facts(0)})
    assert read == EtcdMember(run, name(0)).conf_in(PurePosixPath(tmp_path))  # type: ignore[arg-type]
    assert read.sha256 == hashlib.sha256(text).hexdigest()
    change = WriteFile(name(0), str(path), read.edited({"name": "m1"}), before=read.text)
    assert " # [redacted]\n-ETCD_NAME=m0\n" in change.describe()
    assert change.do(LocalShell())
    assert path.read_bytes() == text.replace(b"m0", b"m1")


def test_malformed_initial_cluster_is_refused_with_its_line() -> None:
    """A member that cannot be probed may still be running."""
    read = parse_conf("# ours\nETCD_INITIAL_CLUSTER=a=https://10.0.0.1:2380 b=https://10.0.0.2:2380\n")
    with pytest.raises(UnexpectedOutputError, match=r"NAME=URL pairs in ETCD_INITIAL_CLUSTER in .*etcd\.conf, line 2"):
        foreign_urls([facts(0, conf=read)])


@dataclass
class Slow(StreamsByFetch):
    """A remote with an unreadable database, on which fetching the WAL fails or returns nothing."""

    error: RemoteError | None
    fetches: int = 0
    name = "slow"

    def run(self, script: str, **_: object) -> Output:
        return Output(1, "", "Input/output error")

    def fetch(self, script: str, to: Path, **_: object) -> str:
        self.fetches += 1
        if self.error is not None:
            raise self.error
        to.write_bytes(b"p")
        return ""


@pytest.mark.parametrize("kind", [DeadlineError, ConnectionLostError, RemoteError])
def test_failed_transfer_is_unread_and_bad_content_is_damaged(kind: type[RemoteError]) -> None:
    """A failed transfer is not retried, because that would take just as long again."""
    error = kind(name(0), expected="the WAL within 60 s", found="a timeout", advice="is it overloaded?")
    late, damaged = Slow(error), Slow(None)
    found = Surveyor({name(0): late}, "/backup").data(facts(0))  # type: ignore[dict-item]
    assert (found.unread, late.fetches) == (True, 1)
    assert "within 60 s" in found.error
    found = Surveyor({name(0): damaged}, "/backup").data(facts(0))  # type: ignore[dict-item]
    assert (found.unread, damaged.fetches) == (False, 2)
    assert "Input/output error" in found.error


@pytest.mark.parametrize("other", [healthy(0), leaderless(0)], ids=["quorum", "none"])
def test_copy_on_an_emptied_host_that_cannot_be_fetched_is_not_taken_for_absent(other: HostFacts) -> None:
    remote = Slow(ConnectionLostError(name(1), expected="the WAL", found="a lost connection", advice=""))
    copy = machine(1, has_wal=False, nearby_data=("/var/lib/etcd/member.bak",))
    first = survey(other, replace(emptied(1), machine=copy))
    found = Scripted({name(0): TimingOut(), name(1): remote}, "/backup", first=first, on_disk=data(0)).all()  # type: ignore[dict-item]
    assert (remote.fetches, len(found[name(1)].left_behind)) == (1, 1)  # type: ignore[union-attr]


def test_data_is_read_while_a_dead_host_is_still_timing_out() -> None:
    is_reading = threading.Event()

    class WithDeadHost(Scripted):
        def read_or_unreachable(
            self, name: str, known: HostFacts | UnreachableHost | None = None
        ) -> HostFacts | UnreachableHost:
            assert isinstance(self.first[name], HostFacts) or is_reading.wait(10)
            return self.first[name]

        def data(self, facts: HostFacts) -> DataDir:
            assert self.pending()[facts.name].what == "data"
            is_reading.set()
            return super().data(facts)

    first = survey(replace(leaderless(0), data=None), unreachable(1))
    found = WithDeadHost(dict.fromkeys(first), "/backup", first=first, on_disk=data(0)).all()  # type: ignore[arg-type]
    assert (found[name(0)].data, found[name(1)]) == (data(0), unreachable(1))  # type: ignore[union-attr]
