"""How many round trips a survey makes: discovery and one batch per host, plus the data of any unhealthy member.

Batches return output recorded on real hosts. Other commands run in a local bash, on a recorded data directory.
"""

import json
import re
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path

import pytest

from requorum.etcd.api.responses import parse_list
from requorum.hosts.clients.flannel.platform import FlannelPlatform
from requorum.hosts.clients.openshift.platform import OpenShiftPlatform
from requorum.hosts.facts.host import PKI_FACTS, STATIC_FACTS, HostFacts, commands
from requorum.hosts.survey.answers import Answers
from requorum.hosts.survey.surveyor import Surveyor
from requorum.remote import UnexpectedOutputError
from requorum.remote.answers import NOT_UNDERSTOOD
from requorum.remote.result import Output
from requorum.run.unknown import Needed
from tests.unit.builders import name
from tests.unit.etcd.wal_writer import Writer, read_entries
from tests.unit.hosts.survey.counted_host import SAMPLE, Counted, deaf, printed

pytestmark = pytest.mark.always

EVERY = {"conf", *commands("/backup")}
DISCOVERY = {"discovery"}


def surveyed(hosts: Mapping[str, Counted]) -> dict[str, HostFacts]:
    found = Surveyor(hosts, "/backup").all()  # type: ignore[arg-type]
    return {host: facts for host, facts in found.items() if isinstance(facts, HostFacts)}


def healthy() -> Counted:
    return Counted(said=printed("healthy"))


def healthy_cluster() -> dict[str, Counted]:
    """Return a host for each recorded member. The same recording on three hosts would be three copies of one member."""
    said, hosts = printed("healthy"), {}
    text = str(said["api"]["stdout"])
    for n, member in enumerate(json.loads(re.findall(r"(?m)^list=(.*)", text)[0])["members"]):
        api = said["api"] | {"stdout": re.sub(r'"member_id":\d+', f'"member_id":{member["ID"]}', text)}
        hosts[name(n)] = Counted(said=said | {"api": api}, peer_url=member["peerURLs"][0])
    return hosts


def test_one_batch_reads_a_host() -> None:
    """Each fact is read once, in one round trip after that of discovery."""
    remote = healthy()
    facts = Surveyor({name(0): remote}, "/backup").read_host(name(0))  # type: ignore[dict-item]
    assert facts.api.is_healthy
    assert remote.calls == [DISCOVERY, EVERY]


def test_unasked_facts_are_not_read() -> None:
    remote = healthy()
    facts = Surveyor({name(0): remote}, "/backup", unasked=PKI_FACTS).read_host(name(0))  # type: ignore[dict-item]
    assert facts.certificates.is_unread
    assert remote.calls == [DISCOVERY, EVERY - PKI_FACTS]


def test_healthy_cluster_takes_one_batch_per_host() -> None:
    hosts = healthy_cluster()
    assert all(facts.api.is_healthy for facts in surveyed(hosts).values())
    assert [remote.calls for remote in hosts.values()] == [[DISCOVERY, EVERY]] * 3
    assert not any(remote.probes for remote in hosts.values())


def test_second_survey_reads_only_what_can_change() -> None:
    hosts = healthy_cluster()
    known = surveyed(hosts)
    Surveyor(hosts, "/backup").all(known)  # type: ignore[arg-type]
    assert [remote.calls[2:] for remote in hosts.values()] == [[EVERY - STATIC_FACTS]] * 3


def test_master_needs_no_extra_batch() -> None:
    remote = healthy()
    surveyor = Surveyor({name(0): remote}, "/backup", [OpenShiftPlatform(frozenset({name(0)})), FlannelPlatform()])  # type: ignore[dict-item]
    with pytest.raises(UnexpectedOutputError, match="a master's configuration"):  # the recording has none
        surveyor.read_host(name(0))
    assert remote.calls == [DISCOVERY, EVERY | {"master", "flannel"}]


def test_unhealthy_member_also_has_its_data_read(tmp_path: Path) -> None:
    """Database, WAL and time of leader loss are read once each. The others are queried once more.

    Its WAL begins with the bootstrap, so their data is read too: they may be another cluster. Each copy of a WAL is then
    brought up to date once more, to compare the WALs.
    """
    hosts = {name(n): deaf(tmp_path / str(n), SAMPLE.segments(f"m{n}")) for n in range(3)}
    hosts[name(1)].said = hosts[name(2)].said = printed("healthy")
    data = surveyed(hosts)[name(0)].data
    assert data is not None
    assert (data.error, data.log and data.log.last_index) == ("", 185)
    assert hosts[name(0)].calls == [DISCOVERY, EVERY, "database", "log", "log"]
    assert sorted(hosts[name(0)].meanwhile) == ["crash", "ending", "last start", "leader loss"]
    assert [hosts[name(n)].calls for n in (1, 2)] == [[DISCOVERY, EVERY, {"api"}, "database", "log", "log"]] * 2


@pytest.mark.parametrize("folder", ["member.bak", "x's/member"])
def test_nearby_data_is_read_if_the_data_directory_is_empty(tmp_path: Path, folder: str) -> None:
    """The directory may have any name. Unreadable data is reported as such."""
    kept = tmp_path / folder
    deaf(tmp_path / "made", SAMPLE.segments("m0"))
    kept.parent.mkdir(exist_ok=True)
    (tmp_path / "made/member").rename(kept)
    (tmp_path / "gone/wal").mkdir(parents=True)
    said = printed("emptied")
    said["machine"]["stdout"] = f"{said['machine']['stdout']}near_by={kept}//{tmp_path}/gone//\n"
    hosts = {name(0): Counted(said=said, data=tmp_path), name(1): deaf(tmp_path / "own", SAMPLE.segments("m1"))}
    facts = surveyed(hosts)[name(0)]
    assert facts.machine.nearby_data == (str(kept), f"{tmp_path}/gone")
    copy, gone = facts.nearby_data
    assert (copy.data.error, copy.data.last, copy.shared) == ("", (2, 185), {name(1)})
    assert gone.data.error
    assert not gone.shared


@pytest.mark.parametrize("is_listed", [True, False])
def test_an_unused_volume_counts_only_if_its_data_lists_the_host(tmp_path: Path, is_listed: bool) -> None:
    old = surveyed({name(0): deaf(tmp_path / "old", SAMPLE.segments("m0"))})[name(0)]
    peer_url = old.data.members[0].peer_urls[0] if is_listed else ""
    said = printed("emptied")
    said["machine"]["stdout"] += f"volume_data={tmp_path}/old/member//\n"
    facts = surveyed({name(0): Counted(said=said, data=tmp_path, peer_url=peer_url)})[name(0)]
    assert [copy.folder for copy in facts.nearby_data] == [f"{tmp_path}/old/member"] * is_listed


def test_older_wal_segments_are_read_only_if_the_newest_have_no_entry(tmp_path: Path) -> None:
    """Two segments are read first, then twice as many. While some are unread, the Raft snapshots are read too."""
    log, entries = read_entries(SAMPLE.segments("m0"), 0)
    oldest = Writer()
    for entry in entries:
        oldest.entry(entry.index, entry.term, entry.data, entry.type)
    oldest.state(log.term, log.commit)
    begun = Writer(oldest.crc)
    newest = Writer(begun.crc)
    names = (f"{n:016x}-{log.last_index + 1 if n else 0:016x}.wal" for n in range(3))
    remote = deaf(
        tmp_path, [(segment, one.content) for segment, one in zip(names, (oldest, begun, newest), strict=True)]
    )
    data = surveyed({name(0): remote})[name(0)].data
    assert data is not None
    assert (data.error, data.log and data.log.last_index) == ("", 185)
    assert remote.calls == [DISCOVERY, EVERY, "database", "log", "snapshots", "log"]


def test_data_that_looks_damaged_is_read_once_more(tmp_path: Path) -> None:
    """A file may have been read in the middle of a write."""
    remote = deaf(tmp_path, [])
    data = surveyed({name(0): remote})[name(0)].data
    assert data is not None
    assert data.error
    assert remote.calls == [
        DISCOVERY,
        EVERY,
        *["database", "log"] * 2,
        *["database"] * 2,
    ]  # The last two read its users.


def test_facts_are_read_again_if_the_settings_have_changed_meanwhile() -> None:
    """The first batch inspected the directory that the old settings named."""
    remote = healthy()
    surveyor = Surveyor({name(0): remote}, "/backup")  # type: ignore[dict-item]
    facts = surveyor.read_host(name(0))
    assert remote.variables["etcd_data_dir"] == "/nowhere"
    remote.data = Path("/elsewhere")
    assert surveyor.again(facts, "conf", "machine").conf.data_dir == remote.variables["etcd_data_dir"] == "/elsewhere"
    assert remote.calls[2:] == [{"conf", "machine"}] * 2


def test_reading_a_host_later_is_no_clock_skew(monkeypatch: pytest.MonkeyPatch) -> None:
    """A host without a container is discovered only after its peers."""
    surveyor = Surveyor({name(0): healthy()}, "/backup")  # type: ignore[dict-item]
    first = surveyor.read_host(name(0)).machine
    monkeypatch.setattr("time.time", lambda: first.asked_at + 60)
    later = surveyor.read_host(name(0)).machine
    assert round(later.seconds_ahead_of(first)) == -60
    assert round(replace(later, clock=later.clock + 60).seconds_ahead_of(first)) == 0


@pytest.mark.parametrize(("skew", "reported"), [(0, 0), (300, 300), (-300, -210)])
def test_a_slow_login_is_no_clock_skew(monkeypatch: pytest.MonkeyPatch, skew: int, reported: int) -> None:
    """The login takes 90 s, so the clock is read just before the answer arrives."""
    remote = healthy()
    surveyor = Surveyor({name(0): remote}, "/backup")  # type: ignore[dict-item]
    prompt = surveyor.read_host(name(0)).machine
    prompt = replace(prompt, asked_at=prompt.clock, answer_seconds=0.0)
    now = [prompt.clock]
    answer = remote.batch

    def answer_slowly(*arguments, **options):
        now[0] += 90
        return answer(*arguments, **options)

    monkeypatch.setattr(remote, "batch", answer_slowly)
    monkeypatch.setattr("time.time", lambda: now[0])
    slow = surveyor.read_host(name(0)).machine
    slow = replace(slow, clock=now[0] + skew)
    assert round(slow.clock_offset) == round(slow.seconds_ahead_of(prompt)) == reported
    assert round(prompt.seconds_ahead_of(slow)) == -reported


def error_of_unit(**answer: int | str) -> UnexpectedOutputError:
    with pytest.raises(UnexpectedOutputError) as raised:
        surveyed({name(0): Counted(said=printed("healthy") | {"unit": answer})})
    return raised.value


def test_a_failed_read_shows_its_command_exit_status_and_output() -> None:
    error = error_of_unit(exit=1, stdout="Runtime=service etcd.service\nText=c2VjcmV0\n", stderr="No bus.\n")
    assert error.found.splitlines() == [
        "a failed command",
        'Command: the script "detect what runs etcd and how it is started"',
        "Exit status: 1",
        "Output:",
        "  Runtime=service etcd.service",
        "  Text=[redacted]",
        "Errors: No bus.",
    ]


def test_an_answer_that_is_not_understood_does_not_blame_the_host() -> None:
    error = error_of_unit(exit=0, stdout="", stderr="")
    assert "did not print the property 'LoadState'" in error.found
    assert "Exit status: 0\nOutput: none" in error.found
    assert error.advice == Needed.SERVICE.explain(NOT_UNDERSTOOD)


def test_a_request_that_etcd_is_too_slow_for_is_not_reported_as_a_bug() -> None:
    output = Output(command="ctl member list", exit=1, stdout="", stderr="Error: context deadline exceeded\n")
    with pytest.raises(UnexpectedOutputError) as raised:
        Answers(name(0), {"members": output}, ()).require("members", Needed.QUORUM, parse_list)
    assert "deadline exceeded" in raised.value.found
    assert NOT_UNDERSTOOD not in raised.value.advice
