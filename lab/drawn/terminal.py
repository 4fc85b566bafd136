"""Run an operator's commands against a lab, and keep their output."""

import os
import shlex
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path

from lab import rehearse
from lab.cluster import Lab
from lab.drawn.advice import Flags, Shell, Subcommand
from lab.drawn.judge import USAGE_ERROR, Command

Say = Callable[[str], None]
COMMAND_SECONDS = 400
SHELL_SECONDS = 15
"""After this long, the operator interrupts a command that follows a log or waits for a start."""

_INTERNAL_ERROR = 3
_NOT_FOUND = 127


class Terminal:
    """The operator's terminal.

    Attributes:
        directory: gets Requorum's output and its reports.
        recoveries: the runs of `requorum recover` so far.
        faults: why printed commands could not be run.
    """

    def __init__(self, lab: Lab, directory: Path, say: Say) -> None:
        self.lab = lab
        self.directory = directory
        self.say = say
        self.recoveries: list[Command] = []
        self.faults: list[str] = []
        self._count = 0

    def recover(self, flags: Flags) -> Command:
        """Run `requorum recover`, and confirm whatever it asks."""
        command = self._run_requorum("recover", flags)
        self.recoveries.append(command)
        return command

    def paste(self, advice: Subcommand | Shell) -> None:
        """Run a printed command where it is meant to run. It may fail, because the cluster is broken."""
        if isinstance(advice, Shell):
            self._run_on_hosts(advice)
            return
        command = self._run_requorum(advice.arguments[0], advice.arguments[1:])
        if command.code == USAGE_ERROR and command.flags:
            self.faults.append(f"a printed command is rejected: requorum {shlex.join(advice.arguments)}")

    def _run_on_hosts(self, shell: Shell) -> None:
        for host in filter(self.lab.is_on, self.lab.hosts):
            if shell.hosts and host.short not in shell.hosts:
                continue
            done = self.lab.run(host, f"timeout {SHELL_SECONDS} bash -c {shlex.quote(shell.line)}", check=False)
            self.say(f"  {host.short}# {shell.line}: exit {done.returncode}")
            is_broken = done.returncode == _NOT_FOUND or "bash: -c: line" in done.stderr
            if is_broken and not shell.is_in_sentence:
                self.faults.append(f"a printed command cannot run on {host.short}: {done.stderr.strip()}")

    def _run_requorum(self, subcommand: str, flags: Flags) -> Command:
        words = ["timeout", "--kill-after=20", str(COMMAND_SECONDS), sys.executable, "-m", "requorum", subcommand]
        if subcommand in ("recover", "abort", "plan", "check") and "-i" not in flags:
            words += ["-i", str(self.lab.inventory_path)]
        if subcommand in ("recover", "abort") and "--confirm" not in flags:
            words += ["--confirm", self.lab.record.spec.name]
        environment = {name: value for name, value in os.environ.items() if not name.startswith("PYTEST_")}
        self._count += 1
        output = self.directory / f"{self._count}-{subcommand}.txt"
        started = time.monotonic()
        with output.open("wb") as stream:
            process = subprocess.Popen(
                [*words, *flags],
                cwd=self.directory,
                env=environment,
                stdin=subprocess.DEVNULL,
                stdout=stream,
                stderr=stream,
                start_new_session=True,
            )
            code = rehearse.wait_for(process)
        typed = shlex.join(["requorum", subcommand, *flags])
        self.say(f"  $ {typed}: exit {code} ({time.monotonic() - started:.0f} s)")
        if code == _INTERNAL_ERROR:
            self.faults.append(f"an internal error ended this command: {typed}")
        return Command(flags, code, output.read_text(encoding="utf-8", errors="replace"))
