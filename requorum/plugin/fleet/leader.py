"""Run one job for each cluster of a fleet, and show how each has ended. One cluster's failure affects no other."""

import gc
import pickle
import sys
from collections.abc import Callable, Sequence
from contextlib import closing, suppress
from functools import partial
from pathlib import Path

from _pytest._io import TerminalWriter

from requorum.common.progress import WARNING_LABEL
from requorum.common.text import plural, visible
from requorum.plugin.fleet import output
from requorum.plugin.fleet.entries import Entry, Findings
from requorum.plugin.fleet.forks import Forks
from requorum.plugin.outcome import DONE, INTERRUPTED, NONE_CHOSEN
from requorum.plugin.output.layout import WIDTH, labelled
from requorum.remote import jump_queue

JUNIT = "junit.xml"
_OUTPUT, _FINDINGS = "output.txt", "findings.pickle"


class Leader:
    """The process that forks. Each cluster has a folder in the private `directory` for what its process hands back."""

    def __init__(self, entries: Sequence[Entry], directory: Path, writer: TerminalWriter | None = None) -> None:
        self._entries, self._directory = entries, directory
        self._writer = writer or TerminalWriter(sys.stdout)
        self.parts = [(entry, directory / str(number)) for number, entry in enumerate(entries)]

    def write(self, text: str, **markup: bool) -> None:
        self._writer.line(text, **markup)
        self._writer.flush()

    def run(self, label: str, job: Callable[[Entry, Path], int], forks: int) -> None:
        """Call `job` in a child for every entry that has no result yet, and fill in the entry."""
        parts = [(entry, folder) for entry, folder in self.parts if entry.exit is None]
        for _, folder in parts:
            folder.mkdir()
        self.write(labelled(label, plural(len(parts), "cluster")))
        jobs = [(partial(self._run_one, job, entry, folder), folder / _OUTPUT) for entry, folder in parts]
        gc.freeze()  # a collection in a child would copy the shared pages
        with closing(Forks(forks).run(jobs)) as ends:
            for ended, (index, code) in enumerate(ends, start=1):
                entry, folder = parts[index]
                entry.exit = code
                _collect(entry, folder)
                self.write(output.progress_line(entry, ended, len(parts)), green=code == DONE, red=code != DONE)

    def _run_one(self, job: Callable[[Entry, Path], int], entry: Entry, folder: Path) -> int:
        jump_queue.share_slots(self._directory)
        return job(entry, folder)

    def show_outputs(self, *, everything: bool = False) -> None:
        """Print the output of each cluster that has failed or warned, or whose backup needs other files."""
        for entry in self._entries:
            document = entry.findings.document
            has_warned = WARNING_LABEL in entry.output or document.get("warnings")
            needs = document.get("manifest", {}).get("needs")
            if entry.output.strip() and (entry.exit != DONE or has_warned or needs or everything):
                self.write("\n" + visible(f" {entry.name} ".center(WIDTH, "#")), bold=True)
                self.write(entry.output.strip("\n"))

    def show_summary(self, table: str) -> None:
        """Print the path of each report, and a table with a header and one row for each cluster."""
        if paths := output.reports(self._entries):
            self.write(f"\n{visible(paths)}")
        header, *rows = table.split("\n")
        self.write(f"\n{header}", bold=True)
        for row, entry in zip(rows, self._entries, strict=True):
            self.write(visible(row), red=entry.exit not in (DONE, NONE_CHOSEN))


def worst_of(codes: Sequence[int]) -> int:
    """Return the exit code of a fleet: the highest one, or 2 if any job was interrupted or killed."""
    return INTERRUPTED if INTERRUPTED in codes else max(codes)


def hand_back(findings: Findings, folder: Path) -> None:
    """In a child, leave its findings for the leader. Raises OSError."""
    (folder / _FINDINGS).write_bytes(pickle.dumps(findings))


def _collect(entry: Entry, folder: Path) -> None:
    with suppress(OSError, EOFError, pickle.UnpicklingError):  # it was killed, or ended before its run began
        lines = (folder / _OUTPUT).read_text(encoding="utf-8", errors="replace").split("\n")
        entry.output = "\n".join(line for line in lines if str(folder / JUNIT) not in line)
        # Safe to unpickle: our own child has just written it in a private directory.
        entry.findings = pickle.loads((folder / _FINDINGS).read_bytes())
