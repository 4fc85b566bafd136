"""A WAL that was put back is recognized by its times, and counts towards no majority."""

import shutil
import subprocess
from pathlib import Path

import pytest

from requorum.common.shell import call
from requorum.offline.logs import contact
from requorum.offline.logs.contact import Event, Kind
from requorum.remote.probes.pod_log import LOG_MATCHES
from requorum.remote.probes.wal_times import WAL_TIMES, WalTimes, parse_wal_times
from requorum.run.old_copies import Voter, find_doubt, may_be_old_copy

STOPPED = (Event(0, Kind.RESTARTED), Event(1, Kind.ELECTED, 0xB, 2), Event(100, Kind.ENDED))
STARTED_AGAIN = (*STOPPED, Event(200, Kind.RESTARTED), Event(300, Kind.ENDED))
OWN = WalTimes(0.5, 100.4, 100.4)
UNPACKED = WalTimes(150, 50, 150)


@pytest.mark.parametrize(
    ("events", "times", "is_copy"),
    [
        pytest.param(STOPPED, OWN, False, id="stopped"),
        pytest.param(STOPPED, WalTimes(None, 100.4, 100.4), False, id="stopped, RHEL 7"),
        pytest.param(STOPPED[:2], WalTimes(50, 900, 900), False, id="power loss"),
        pytest.param(STARTED_AGAIN, WalTimes(0.5, 300, 300), False, id="restarted"),
        pytest.param(STOPPED, WalTimes(0.5, 50, 150), True, id="overwritten in place"),
        pytest.param((Event(0, Kind.LAUNCHED), STOPPED[-1]), OWN, False, id="only systemd logs"),
        pytest.param((), UNPACKED, True, id="tar"),
        pytest.param((), WalTimes(None, 50, 150), True, id="tar, RHEL 7"),
        pytest.param(STOPPED, WalTimes(150, 150, 150), True, id="cp -r"),
        pytest.param(STOPPED, WalTimes(None, 150, 150), True, id="cp -r, RHEL 7"),
        pytest.param(STARTED_AGAIN, WalTimes(150, 300, 300), True, id="started on the copy"),
        pytest.param((*STOPPED, Event(99, Kind.CAMPAIGNED, term=2, index=56)), OWN, True, id="had more entries"),
    ],
)
def test_signs_of_a_copy(events: tuple[Event, ...], times: WalTimes, is_copy: bool) -> None:
    assert may_be_old_copy(Voter("a", 0xA, events, last=(2, 55), wal_times=times)) is is_copy


@pytest.mark.parametrize(
    ("times", "is_in_doubt"),
    [([OWN], False), ([UNPACKED], True), ([OWN, OWN, UNPACKED], False), ([OWN, UNPACKED, UNPACKED], True)],
)
def test_majority_needs_no_copy(times: list[WalTimes], is_in_doubt: bool) -> None:
    voters = [Voter("a", 0xA, last=(2, 55), wal_times=wal_times) for wal_times in times]
    assert bool(find_doubt(voters, len(voters))) is is_in_doubt


def run(script: str, text: str = "") -> str:
    return subprocess.run(["bash", "-c", script], input=text, capture_output=True, text=True, check=True).stdout


def test_real_copy_is_told_from_its_original(tmp_path: Path) -> None:
    def read_times(name: str) -> WalTimes | None:
        return parse_wal_times(run(WAL_TIMES + call("print_wal_times", str(tmp_path / name))).partition("=")[2])

    (tmp_path / "wal").mkdir()
    (tmp_path / "wal" / "0-0.wal").write_bytes(b"entries")
    assert not may_be_old_copy(Voter("a", 0xA, last=(2, 55), wal_times=read_times("wal")))
    run(call("touch", "-d", "1 hour ago", str(tmp_path / "wal" / "0-0.wal")))
    shutil.copytree(tmp_path / "wal", tmp_path / "copy")
    assert may_be_old_copy(Voter("a", 0xA, last=(2, 55), wal_times=read_times("copy")))
    assert read_times("missing") is None


@pytest.mark.parametrize("birth", ["0.000000000", "?", "W", "-"])
def test_stat_need_not_tell_the_time_of_creation(birth: str) -> None:
    assert parse_wal_times(f"{birth} 5.25 7") == WalTimes(None, 5.25, 7)


def test_selection_keeps_a_campaign_of_each_process_and_a_step_of_the_clock() -> None:
    campaign = "a [logterm: 2, index: 55] sent MsgVote request to b"
    log = [(10, campaign), (11, campaign), (12, "restarting local member")]
    log += [(second, campaign) for second in (13, 14, 40, 20, 21, 22)]
    text = "".join(f"1970-01-01T00:00:{second}+0000 {line}\n" for second, line in reversed(log))
    selected = run(LOG_MATCHES + call("select_newest", contact.LINES, contact.FREQUENT_LINES), text)
    assert [event.at for event in contact.parse_contact(selected)] == [11, 12, 40, 20, 22]
