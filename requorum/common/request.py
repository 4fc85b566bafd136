"""What the operator has asked for on the command line, as one value."""

import os
import re
import shlex
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import PurePath

from requorum.common.decisions import UNDECIDED, Decisions
from requorum.common.options import FORKS, MODES, OPTIONS, UNDELETE_OPTIONS
from requorum.common.parsing.utf8 import printable
from requorum.common.shell import sh

COMMAND = ("requorum",)
MODULE = ("python", "-m", "requorum")
KEY_FILE = "KEY_FILE"
"""What a command has in place of a private key's path that is not known."""


@dataclass(frozen=True, slots=True)
class UndeleteRequest:
    """Which keys to bring back, and from where."""

    prefixes: tuple[str, ...] = ()
    namespaces: tuple[str, ...] = ()
    revision: int = 0
    backup: str = ""
    keys: tuple[str, ...] = ()

    @property
    def arguments(self) -> list[str]:
        """The words of the command line."""
        values = self.prefixes, self.keys, self.namespaces, [str(self.revision or "")], [self.backup]
        pairs = (
            (f"--{name}", word) for name, given in zip(UNDELETE_OPTIONS, values, strict=True) for word in given if word
        )
        return [word for pair in pairs for word in (["=".join(pair)] if pair[1].startswith("-") else pair)]

    @property
    def subject(self) -> str:
        """The prefixes, keys and namespaces, for a sentence."""
        prefixes = (f"the prefix {quote_key(prefix.encode(errors='surrogateescape'))}" for prefix in self.prefixes)
        keys = (f"the key {quote_key(key.encode(errors='surrogateescape'))}" for key in self.keys)
        return ", ".join((*prefixes, *keys, *(f"the namespace {name}" for name in self.namespaces)))

    @property
    def origin(self) -> str:
        """The revision and the backup, for a sentence."""
        return " of ".join(filter(None, (f"revision {self.revision}" if self.revision else "", self.backup)))


@dataclass(frozen=True, slots=True)
class Request:
    """The values of a run's options. They have been checked, and they never change."""

    decisions: Decisions = UNDECIDED
    """The flags as they were given. `inventory.decisions` also has those that a resumed run remembers."""
    restore: str = ""
    """The snapshot to restore. An abort has none, so that it works without the file."""
    to_revision: str = ""
    """The revision to replay to: a number, `LATEST`, or `RESCUE` for --rescue."""
    undelete: UndeleteRequest | None = None
    renew_certificates: bool = False
    defragment: bool = False
    drill: bool = False
    assume_lost: tuple[str, ...] = ()
    """The hosts whose loss a plan assumes."""
    run_step: tuple[str, ...] = ()
    """The site steps to try. The run then does nothing else."""
    restore_as_typed: str = ""
    """What advised commands repeat in place of `restore`, even in an abort."""
    identities: tuple[str, ...] = ()
    inventory: str = ""
    """The path as it was typed."""
    reports: str = ""
    reason: str = ""
    confirm: str = ""
    break_lock: str = ""
    plan_file: str | None = None
    forks: int = FORKS
    ask_pass: bool = False
    ask_become_pass: bool = False
    allow_untested_version: bool = False
    project: str = ""
    """The directory that has the runbook/ and checks/ for pytest; empty if it is the working directory."""
    typed: tuple[str, ...] = ()
    """The command line of `requorum`, which begins with `COMMAND` or `MODULE`. Empty if the operator typed `pytest`."""

    @property
    def source(self) -> tuple[str, str]:
        """The snapshot and the revision from which the cluster is to be rebuilt. Both are empty in a plain recovery."""
        return self.restore, self.to_revision

    @property
    def chooses_data(self) -> bool:
        """Whether the operator has named a snapshot or a revision, instead of asking for the newest data."""
        return bool(self.restore) or self.to_revision.isdecimal()

    @property
    def is_for_healthy_cluster(self) -> bool:
        """The run must never turn into a recovery, whatever its survey finds."""
        return self.defragment or bool(self.run_step or self.assume_lost)

    @property
    def option_names(self) -> set[str]:
        """The names of the options that say what is to be done. Any undelete counts as `undelete`."""
        work = ("restore", "to-revision", "undelete", "renew-certificates", "defragment")
        names = {name for name in work if getattr(self, OPTIONS[name].attribute)}
        return names | {flag.split()[0].removeprefix("--") for flag in self.decisions.flags}

    @property
    def inherited_arguments(self) -> list[str]:
        """The options that every other command on the same cluster needs too."""
        words = []
        for option in OPTIONS.values():
            if option.is_inherited and (value := getattr(self, option.attribute)):
                words += [option.flag, str(value)] if option.value else [option.flag]
        return words

    @property
    def password_arguments(self) -> list[str]:
        """Those of `inherited_arguments` that a subcommand without a run takes too."""
        return [word for word in self.inherited_arguments if word.startswith("--ask-")]

    def command(self, mode: str) -> str:
        """Return the command that makes this request in a mode, in the form that the operator typed."""
        ours, (folder, *flags) = MODES[mode]
        program = program_of(self.typed)
        words = [*program, *ours] if program else ["pytest", os.path.join(self.project, folder), *flags]
        if self.inventory:
            words += ["-i" if program else "--inventory", self.inventory, *self.inherited_arguments]
        if mode not in ("checks", "abort"):
            if self.restore:
                words += ["--restore", self.restore]
            if self.to_revision:
                words += ["--rescue"] if self.to_revision == "rescue" else ["--to-revision", self.to_revision]
            words += self.undelete.arguments if self.undelete else []
            words += ["--renew-certificates"] if self.renew_certificates else []
            words += ["--defragment"] if self.defragment else []
            words += ["--drill"] if self.drill else []
            words += [f"--run-step={name}" for name in self.run_step]
            words += identity_arguments(self.identities)
        return (
            shlex.join(words) if mode == "checks" else sh(t"{words:words} {self.render(self.decisions):raw}").rstrip()
        )

    def render(self, decisions: Decisions) -> str:
        """Return flags for a command. pytest would load the conftest.py files above a path that is a word of its own."""
        if program_of(self.typed):
            return str(decisions)
        return re.sub(r"--skip-step (?=\S*/)", "--skip-step=", str(decisions))


def program_of(argv: Sequence[str]) -> tuple[str, ...]:
    """Return the words that start `requorum` in a command line; none if it is pytest's."""
    return next((words for words in (COMMAND, MODULE) if tuple(argv[: len(words)]) == words), ())


def key_file(path: str) -> str:
    """Return how an advised command names a value of --identity. The path of `<(...)` ends with this process."""
    return KEY_FILE if re.fullmatch(r"/dev/stdin|(?:/dev|/proc/\w+)/fd/\d+", path) else path


def identity_arguments(paths: Sequence[str | PurePath]) -> list[str]:
    """Return the words that give these private keys to an advised command."""
    return [word for path in paths for word in ("--identity", key_file(str(path)))]


def quote_key(key: bytes, limit: int = 200) -> str:
    """Return up to `limit` bytes of a key on one line and in quotes, with escapes for whatever cannot be printed."""
    text = key[:limit].replace(b"\\", b"\\\\").replace(b'"', b'\\"').decode(errors="backslashreplace")
    return f'"{printable(text)}"{"..." if len(key) > limit else ""}'
