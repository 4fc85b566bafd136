"""The figures of long work, and how they reach a log and a terminal."""

import io

import pytest

from requorum.audit.progress_display import Meter, ProgressDisplay, lay_out
from requorum.common import progress
from requorum.common.progress import Update

MB = 1_000_000


def update(seconds: float, done: int, total: int = 2000 * MB, *, host: str = "a", unit: str = "bytes") -> Update:
    return Update(host, "Copy the data", host, unit, done, total, seconds)


def figures(updates: list[Update], now: float) -> str:
    meter = Meter(updates[0], updates[0].seconds)
    for later in updates[1:]:
        meter.add(later)
    return meter.figures(now)


@pytest.mark.parametrize(
    ("updates", "now", "expected"),
    [
        ([update(10, 500 * MB)], 10, "500 MB of 2.0 GB, 50 MB/s, 30 s left"),
        ([update(10, 10 * MB)], 10, "10 MB of 2.0 GB, 1.0 MB/s, 33 min left"),
        ([update(10, 500 * MB, 0)], 10, "500 MB, 50 MB/s, 10 s so far"),
        ([update(10, 500 * MB, 400 * MB)], 10, "500 MB, 50 MB/s, 10 s so far"),
        ([update(0, 0, 0)], 7, "7 s so far"),
        ([update(10, 2000 * MB)], 40, "2.0 GB of 2.0 GB, finishing"),
        ([update(10, 500 * MB), update(30, 500 * MB)], 30, "500 MB of 2.0 GB, no progress for 20 s"),
        ([update(10, 20_000, 60_000, unit="keys")], 10, "20,000 of 60,000 keys, 2,000/s, 20 s left"),
        ([update(10, 900 * MB), update(11, MB), update(12, 21 * MB)], 12, "21 MB of 2.0 GB, 20 MB/s, 1 min left"),
        (
            [update(1, 1000 * MB), *(update(1 + n, (1000 + 10 * n) * MB) for n in range(1, 21))],
            21,
            "1.2 GB of 2.0 GB, 10 MB/s, 1 min left",
        ),
    ],
    ids=["seconds", "minutes", "no-total", "low-total", "nothing", "all", "stalled", "keys", "restarted", "slowed"],
)
def test_figures(updates: list[Update], now: float, expected: str) -> None:
    assert figures(updates, now) == expected


@pytest.mark.parametrize("unit", ["bytes", "keys"])
@pytest.mark.parametrize(("columns", "count"), [(79, 2), (200, 1)])
def test_a_long_host_name_costs_neither_the_bar_nor_the_figures(columns: int, count: int, unit: str) -> None:
    meter = Meter(update(10, MB, 2 * MB, host="master-0.prod.example.com", unit=unit), 10)
    lines = lay_out([meter], 10, columns, 12)
    assert len(lines) == count
    assert lines[0].startswith("master-0.prod.example.com: Copy the data")
    assert lines[-1].endswith("10 s left")
    inside = lines[-1][lines[-1].index("[") + 1 : lines[-1].index("]")]
    assert inside.count("#") == len(inside) // 2


def test_no_line_is_wider_than_the_window() -> None:
    assert lay_out([Meter(update(10, 1000 * MB), 10)], 10, 12, 12) == ["a: Copy the ", "  1.0 GB of "]


def test_a_title_from_a_host_cannot_move_the_cursor() -> None:
    assert Meter(Update("1", "a\x1b[2J\nb", "h", "bytes", 0, 0, 0), 0).label == "h: a⟨U+001B⟩[2J"


class FakeTerminal(io.StringIO):
    """Has no size, so it counts as 80 by 24."""

    def isatty(self) -> bool:
        return True


class Watched:
    """A display with a clock that the test sets."""

    def __init__(self, stream: io.StringIO) -> None:
        self.stream, self.now = stream, 0.0
        self.display = ProgressDisplay(stream, lambda: self.now)

    def at(self, now: float, *updates: Update) -> str:
        """Return what a refresh at this time prints."""
        self.now, start = now, self.stream.tell()
        for one in updates:
            self.display.receive(one)
        self.display.refresh()
        return self.stream.getvalue()[start:]


ENDED = Update("a", "", "a", "bytes", 0, 0, 0, has_ended=True)


@pytest.fixture(autouse=True)
def capable_terminal(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TERM", "xterm")


@pytest.mark.parametrize("is_dumb_terminal", [False, True])
def test_a_log_gets_a_line_every_ten_seconds(monkeypatch: pytest.MonkeyPatch, is_dumb_terminal: bool) -> None:
    if is_dumb_terminal:
        monkeypatch.setenv("TERM", "dumb")
    log = Watched(FakeTerminal() if is_dumb_terminal else io.StringIO())
    lines = {now: text for now in range(35) if (text := log.at(now, update(now, now * 50 * MB)))}
    assert list(lines) == [10, 20, 30]
    assert lines[10][8:] == "Z running      a: Copy the data: 500 MB of 2.0 GB, 50 MB/s, 30 s left\n"
    assert log.at(50, ENDED) == ""


def test_short_work_shows_nothing() -> None:
    terminal = Watched(FakeTerminal())
    assert terminal.at(0, update(0, 0)) + terminal.at(1.9, update(1.9, MB)) + terminal.at(3, ENDED) == ""


def test_other_output_goes_above_the_bars_and_the_last_bar_is_erased() -> None:
    terminal = Watched(FakeTerminal())
    bars = terminal.at(3, update(3, MB), update(3, MB, host="b"))
    assert "a: Copy the data [" in bars
    assert "b: Copy the data [" in bars
    assert bars.endswith("\x1b[2A")
    terminal.display.write("a step has ended\n")
    assert terminal.stream.getvalue() == f"{bars}\r\x1b[Ja step has ended\n{bars}"
    assert terminal.at(4, ENDED).endswith("\x1b[1A")
    assert terminal.at(5, Update("b", "", "b", "bytes", 0, 0, 0, has_ended=True)) == "\r\x1b[J"


def test_unfinished_work_leaves_no_bar_below_the_summary() -> None:
    terminal = Watched(FakeTerminal())
    with terminal.display.running():
        terminal.at(3, update(3, MB))
    terminal.display.write("INTERRUPTED\n")
    assert terminal.stream.getvalue().endswith("A\r\x1b[JINTERRUPTED\n")


def test_the_bars_take_at_most_half_of_the_window() -> None:
    bars = Watched(FakeTerminal()).at(3, *(update(3, MB, host=f"h{n}") for n in range(30)))
    assert bars.count("\n") == 12
    assert "and 19 more" in bars


@pytest.mark.parametrize("stream", [FakeTerminal, io.StringIO])
def test_nothing_is_printed_over_a_prompt(stream: type[io.StringIO]) -> None:
    watched = Watched(stream())
    watched.at(3, update(3, MB))
    with watched.display.paused():
        assert watched.at(20, update(20, 2 * MB)) == ""
    assert "Copy the data" in watched.at(21)


def test_a_task_that_fails_ends() -> None:
    seen: list[Update] = []

    def fail() -> None:
        with progress.task("Copy", "a", 10) as task:
            for _ in range(7):
                task.advance(1)
            raise OSError("no space")

    with progress.listening(seen.append), pytest.raises(OSError, match="no space"):
        fail()
    assert [(one.done, one.has_ended) for one in (seen[0], seen[-1])] == [(0, False), (7, True)]
