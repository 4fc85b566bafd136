"""Report the progress of a script on a host, and let the script run for as long as it makes progress.

A script that includes `WATCH` can run a command or a shell function under one of these:

    rq_watch_size TITLE TOTAL PATH COMMAND...   progress is the size of the file or directory PATH, and of PATH.part
    rq_watch_read TITLE TOTAL COMMAND...        progress is the most bytes that one running process of COMMAND has read
    rq_watch TITLE TOTAL MEASURE COMMAND...     progress is the number that the shell code MEASURE prints

TOTAL is in bytes, or 0 if it is unknown. COMMAND runs in the foreground of the same shell, with its streams and exit code.
Each second in which the amount changed, `requorum-progress DONE TOTAL TITLE` is printed on the script's error stream, and the
script's deadline starts again. So the deadline of such a script is the longest time that it may go without progress.
It must leave no process behind: that would inherit a copy of the error stream, and keep the command open.
"""

import re
from collections.abc import Iterable
from dataclasses import dataclass

from requorum.common import progress
from requorum.common.shell import sh, shell_script
from requorum.remote.channel import Sink

STALL_SECONDS = 120
"""A deadline for a watched transfer or hash, which has no silent phase."""
LONGEST_SECONDS = 24 * 3600
"""The limit for a script that keeps making progress."""

WATCH = shell_script("remote/watch.sh").strip()

# The parent of the script is `timeout`, which treats SIGALRM as the end of its own time.
STALL_GUARD = (
    "exec {rq_alive}> >(exec >/dev/null 2>&1; "
    "{ while read -r -t %s; rq_code=$?; [ $rq_code = 0 ]; do :; done; "
    "[ $rq_code -le 128 ] || ! kill -0 $$ || kill -s ALRM $PPID; } <&0 &)"
)
"""Shell that ends a script once it has made no progress for `%s` seconds."""

_PREFIX = b"requorum-progress "
_LINE = re.compile(re.escape(_PREFIX) + rb"(\d{1,18}|end) (\S{1,30}) ([^\n]{0,200})\n")
_LINE_BYTES = 300


def is_watched(script: str) -> bool:
    return "rq_watch" in script


def with_watch(script: str) -> str:
    """Return the script with `WATCH` in front, if it uses those functions and does not define them."""
    return f"{WATCH}\n{script}" if is_watched(script) and WATCH not in script else script


def watch_read(title: str, total: int | str, script: str) -> str:
    """Return a complete script that runs `script` and reports the bytes that it reads. `total` may be a shell word."""
    heading = f"{script.splitlines()[0]}\n" if script.startswith("#: ") else f"#: {title[:1].lower()}{title[1:]}\n"
    return sh(t"{heading:raw}{WATCH:raw}\nrq_work() {{\n{script:raw}\n}}\nrq_watch_read {title} {total:raw} rq_work")


@dataclass(frozen=True, slots=True)
class _Counting:
    sink: Sink
    tasks: Iterable[progress.Task]

    def write(self, data: bytes) -> None:
        self.sink.write(data)
        for task in self.tasks:
            task.advance(len(data))


class Reports:
    """Turn the progress lines of an error stream into tasks, and forward everything else."""

    def __init__(self, host: str, sink: Sink) -> None:
        self._host, self._sink = host, sink
        self._held = b""
        self._tasks: dict[bytes, progress.Task] = {}

    def write(self, data: bytes) -> None:
        """Accept the next bytes. The end is held back while it may be the start of a progress line."""
        rest = _LINE.sub(self._report, self._held + data)
        start = max(rest.rfind(b"\n") + 1, len(rest) - _LINE_BYTES)
        self._held = rest[start:]
        if start:
            self._sink.write(rest[:start])

    def counting(self, output: Sink) -> Sink:
        """Return a sink for the script's output, which is progress too. On a slow link, the lines arrive behind it."""
        return _Counting(output, self._tasks.values())

    def close(self) -> None:
        """Forward what was held back, and end the tasks."""
        if self._held:
            self._sink.write(self._held)
        self._held = b""
        while self._tasks:
            self._tasks.popitem()[1].end()

    def _report(self, line: re.Match[bytes]) -> bytes:
        done, total, title = line.groups()
        if done == b"end":
            if ended := self._tasks.pop(title, None):
                ended.end()
            return b""
        if title not in self._tasks:
            size = int(total) if total.isdigit() else 0
            # The first line comes a second after the work began.
            self._tasks[title] = progress.Task(title.decode(errors="replace"), self._host, size, done=int(done), age=1)
        self._tasks[title].update(int(done))
        return b""
