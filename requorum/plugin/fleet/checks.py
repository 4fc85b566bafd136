"""Lead the checks of a fleet: read the inventories, ask for passwords once, fork, and sum up."""

from __future__ import annotations

import gc
import importlib
import os
import pickle
import sys
import tempfile
from contextlib import closing, suppress
from functools import partial
from pathlib import Path

import pytest
from _pytest.config import create_terminal_writer

from requorum.common.progress import WARNING_LABEL
from requorum.common.text import plural, visible
from requorum.plugin import options, passwords, signals
from requorum.plugin.deployments import PRELOADED
from requorum.plugin.evidence import RENDERERS
from requorum.plugin.fleet import output
from requorum.plugin.fleet.entries import ENTRIES, Entry, findings_of, read_entries
from requorum.plugin.fleet.forks import Forks
from requorum.plugin.outcome import DONE, FAILED, INTERRUPTED, UNCHANGED
from requorum.plugin.output.layout import WIDTH, labelled, wrap
from requorum.plugin.state import RUN
from requorum.remote import jump_queue

_OUTPUT, _FINDINGS, _JUNIT = "output.txt", "findings.pickle", "junit.xml"
_STEP_MODULES = ("requorum.plugin.activation", "requorum.plugin.fixtures", *PRELOADED)


def check_fleet(config: pytest.Config) -> int:
    """Run the checks for every inventory, and return the highest exit code, or 2 if any were interrupted or killed.

    Raises UsageError for a wrong command line. An unusable inventory affects only its own row.
    """
    options.mode_of(config, "checks")
    request = options.plain_request(config)
    entries = read_entries(config.option.inventory, config.invocation_params.dir)
    for entry in entries:
        if entry.inventory is None:
            entry.exit, entry.output = pytest.ExitCode.USAGE_ERROR, wrap(visible(entry.output), "ERROR: ")
    config.stash[ENTRIES] = entries
    passwords.prepare(config, request, [entry.inventory for entry in entries if entry.inventory])
    config.pluginmanager.getplugin("capturemanager").stop_global_capturing()  # the children must not share its files
    if config.option.log_file and config.option.log_file_mode != "a":
        Path(config.option.log_file).write_bytes(b"")
    for module in (*_STEP_MODULES, *RENDERERS):  # once, instead of in each child
        importlib.import_module(module)
    gc.freeze()  # a collection in a child would copy the shared pages
    with tempfile.TemporaryDirectory(prefix="requorum-") as directory:
        fleet = _Fleet(config, entries, Path(directory))
        fleet.check(request.forks)
        return fleet.finish()


class _Fleet:
    """The checks of several clusters. Each has a directory for what its process hands back."""

    def __init__(self, config: pytest.Config, entries: list[Entry], directory: Path) -> None:
        self._config, self._entries, self._directory = config, entries, directory
        self._parts = [(entry, directory / str(number)) for number, entry in enumerate(entries)]
        self._writer = create_terminal_writer(config, sys.stdout)

    def _write(self, text: str, **markup: bool) -> None:
        self._writer.line(text, **markup)
        self._writer.flush()

    def check(self, forks: int) -> None:
        """Run the checks of every usable inventory, and fill in its entry."""
        parts = [(entry, folder) for entry, folder in self._parts if entry.inventory]
        for _, folder in parts:
            folder.mkdir()
        self._write(labelled("checking", plural(len(parts), "cluster")))
        jobs = [(partial(self._check_one, entry, folder), folder / _OUTPUT) for entry, folder in parts]
        with closing(Forks(forks).run(jobs)) as ends:
            for ended, (index, code) in enumerate(ends, start=1):
                entry, folder = parts[index]
                entry.exit = code
                _collect(entry, folder)
                self._write(output.progress_line(entry, ended, len(parts)), green=code == DONE, red=code != DONE)

    def _check_one(self, entry: Entry, folder: Path) -> int:
        """In the child, go on as a pytest that was given only this inventory."""
        config, option = self._config, self._config.option
        config.stash[options.IN_FLEET] = True
        option.inventory, option.log_file_mode = [entry.path], "a"
        option.xmlpath = option.xmlpath and str(folder / _JUNIT)
        option.basetemp = str(folder / "workers")
        if self._writer.hasmarkup:
            option.color = "yes"
        jump_queue.share_slots(self._directory)
        capture = config.pluginmanager.getplugin("capturemanager")
        capture.start_global_capturing()
        capture.suspend_global_capture()
        try:
            return int(config.hook.pytest_cmdline_main(config=config))
        except pytest.UsageError as error:
            sys.stderr.write("".join(f"ERROR: {message}\n" for message in error.args))
            return pytest.ExitCode.USAGE_ERROR
        finally:
            signals.ignore()
            if (run := config.stash.get(RUN, None)) and not option.collectonly:
                with suppress(OSError):
                    (folder / _FINDINGS).write_bytes(pickle.dumps(findings_of(run)))

    def finish(self) -> int:
        """Print the failures, the reports and the table, and return the exit code."""
        option = self._config.option
        codes = [entry.exit_code for entry in self._entries]
        for entry in self._entries:
            needs_attention = entry.exit != DONE or WARNING_LABEL in entry.output
            if entry.output.strip() and (needs_attention or options.shows_every_step(self._config)):
                self._write("\n" + visible(f" {entry.name} ".center(WIDTH, "#")), bold=True)
                self._write(entry.output.strip("\n"))
        if option.xmlpath:
            path = Path(os.path.expandvars(option.xmlpath)).expanduser()
            try:
                output.write_junit(((entry, folder / _JUNIT) for entry, folder in self._parts), path)
            except OSError as error:
                self._write(labelled("error", f"{path} cannot be written: {error.strerror}. {UNCHANGED}"), red=True)
                codes.append(FAILED)
        if paths := output.reports(self._entries):
            self._write(f"\n{visible(paths)}")
        header, *rows = output.summary(self._entries).split("\n")
        self._write(f"\n{header}", bold=True)
        for row, code in zip(rows, codes, strict=True):
            self._write(visible(row), red=code != DONE)
        return INTERRUPTED if INTERRUPTED in codes else max(codes)


def _collect(entry: Entry, folder: Path) -> None:
    with suppress(OSError, EOFError, pickle.UnpicklingError):  # it was killed, or ended before its run began
        lines = (folder / _OUTPUT).read_text(encoding="utf-8", errors="replace").split("\n")
        entry.output = "\n".join(line for line in lines if str(folder / _JUNIT) not in line)
        # Safe to unpickle: our own child has just written it in a private directory.
        entry.findings = pickle.loads((folder / _FINDINGS).read_bytes())
