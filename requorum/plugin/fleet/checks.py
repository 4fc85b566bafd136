"""Lead the checks of a fleet: read the inventories, ask for passwords once, fork, and sum up."""

import importlib
import os
import sys
import tempfile
from contextlib import suppress
from functools import partial
from pathlib import Path

import pytest
from _pytest.config import create_terminal_writer

from requorum.plugin import options, passwords, signals
from requorum.plugin.deployments import PRELOADED
from requorum.plugin.evidence import RENDERERS
from requorum.plugin.fleet import output
from requorum.plugin.fleet.entries import ENTRIES, Entry, findings_of, read_entries
from requorum.plugin.fleet.leader import JUNIT, Leader, hand_back, worst_of
from requorum.plugin.outcome import DONE, FAILED, UNCHANGED
from requorum.plugin.output.layout import labelled
from requorum.plugin.state import RUN

_STEP_MODULES = ("requorum.plugin.activation", "requorum.plugin.fixtures", *PRELOADED)


def check_fleet(config: pytest.Config) -> int:
    """Run the checks for every inventory, and return the highest exit code, or 2 if any were interrupted or killed.

    Raises UsageError for a wrong command line. An unusable inventory affects only its own row.
    """
    options.mode_of(config, "checks")
    request = options.plain_request(config)
    entries = read_entries(config.option.inventory, config.invocation_params.dir)
    config.stash[ENTRIES] = entries
    passwords.prepare(config, request, [entry.inventory for entry in entries if entry.inventory])
    config.pluginmanager.getplugin("capturemanager").stop_global_capturing()  # the children must not share its files
    if config.option.log_file and config.option.log_file_mode != "a":
        Path(config.option.log_file).write_bytes(b"")
    for module in (*_STEP_MODULES, *RENDERERS):  # once, instead of in each child
        importlib.import_module(module)
    writer = create_terminal_writer(config, sys.stdout)
    if writer.hasmarkup:
        config.option.color = "yes"
    with tempfile.TemporaryDirectory(prefix="requorum-") as directory:
        leader = Leader(entries, Path(directory), writer)
        leader.run("checking", partial(_check_one, config), request.forks)
        leader.show_outputs(everything=options.shows_every_step(config))
        codes = [entry.exit_code for entry in entries]
        if config.option.xmlpath:
            codes.append(_write_junit(leader, config.option.xmlpath))
        leader.show_summary(output.summary(entries))
        return worst_of(codes)


def _check_one(config: pytest.Config, entry: Entry, folder: Path) -> int:
    """In the child, go on as a pytest that was given only this inventory."""
    option = config.option
    config.stash[options.IN_FLEET] = True
    option.inventory, option.log_file_mode = [entry.path], "a"
    option.xmlpath = option.xmlpath and str(folder / JUNIT)
    option.basetemp = str(folder / "workers")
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
                hand_back(findings_of(run), folder)


def _write_junit(leader: Leader, given: str) -> int:
    """Write the file of `--junit-xml`, and return an exit code."""
    path = Path(os.path.expandvars(given)).expanduser()
    try:
        output.write_junit(((entry, folder / JUNIT) for entry, folder in leader.parts), path)
    except OSError as error:
        leader.write(labelled("error", f"{path} cannot be written: {error.strerror}. {UNCHANGED}"), red=True)
        return FAILED
    return DONE
