"""Render commands in the form that the operator typed: `requorum plan -i FILE` or `pytest runbook/ --plan ...`.

What was typed is kept in environment variables, so that pytest's workers and the run of each cluster inherit it.
"""

from __future__ import annotations

import json
import os
import re
import shlex
import sys
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import PurePath

from requorum.decisions import FLAGS, UNDECIDED, Decisions

COMMAND = ("requorum",)
MODULE = ("python", "-m", "requorum")
KEY_FILE = "KEY_FILE"
"""What a command has in place of a private key's path that is not known."""

_TYPED, _CLUSTER, _SNAPSHOT = "_REQUORUM_TYPED", "_REQUORUM_CLUSTER", "_REQUORUM_SNAPSHOT"
_DECISIONS, _REVISION, _IDENTITIES = "_REQUORUM_DECISIONS", "_REQUORUM_REVISION", "_REQUORUM_IDENTITIES"
_UNDELETE = "_REQUORUM_UNDELETE"
_FORMS = {
    "checks": (("check",), ("checks/",)),
    "preconditions": (("recover", "--preconditions"), ("runbook/", "--preconditions")),
    "plan": (("plan",), ("runbook/", "--plan")),
    "recovery": (("recover",), ("runbook/",)),
    "abort": (("abort",), ("runbook/", "--abort")),
}
"""For each mode, the arguments of `requorum` and those of `pytest`."""
_MODE_FLAGS = ("--preconditions", "--plan", "--abort")
_RESTORING_MODES = ("preconditions", "plan", "recovery")


@contextmanager
def remembering(argv: Sequence[str]) -> Iterator[None]:
    """Record the command line of `requorum` while it runs. It begins with `COMMAND` or `MODULE`."""
    os.environ[_TYPED] = json.dumps(list(argv))
    try:
        yield
    finally:
        for variable in (_TYPED, _CLUSTER, _SNAPSHOT, _DECISIONS, _REVISION, _IDENTITIES, _UNDELETE):
            os.environ.pop(variable, None)


def remember_cluster(inventory: str, options: Sequence[str], decisions: Decisions = UNDECIDED) -> None:
    """Record the inventory, and the options that any other command on the same cluster needs too."""
    os.environ[_CLUSTER] = json.dumps([inventory, *options])
    os.environ[_DECISIONS] = json.dumps(decisions.flags)
    remember_snapshot("")
    remember_identities(())
    remember_undelete(())


def remember_undelete(arguments: Sequence[str]) -> None:
    """Record the options of an undelete, which advised plans and recoveries repeat unless they are given `restore`."""
    os.environ[_UNDELETE] = "".join(f" {shlex.quote(word)}" for word in arguments)


def remember_identities(paths: Sequence[PurePath]) -> None:
    """Record the values of --identity, which advised plans and recoveries repeat."""
    os.environ[_IDENTITIES] = json.dumps([key_file(str(path)) for path in paths])


def key_file(path: str) -> str:
    """Return how an advised command names a value of --identity. The path of `<(...)` ends with this process."""
    return KEY_FILE if re.fullmatch(r"/dev/stdin|(?:/dev|/proc/\w+)/fd/\d+", path) else path


def remember_snapshot(snapshot: str, revision: str = "") -> None:
    """Record the snapshot and the revision that advised plans and recoveries restore; empty for none."""
    os.environ[_SNAPSHOT], os.environ[_REVISION] = snapshot, revision


def given_snapshot() -> str:
    """Return the snapshot that `remember_snapshot` has recorded."""
    return os.environ.get(_SNAPSHOT, "")


def typed() -> tuple[str, ...]:
    """Return the operator's command line."""
    return tuple(json.loads(os.environ[_TYPED]) if is_command() else sys.argv)


def is_command() -> bool:
    """Return whether this run was started by `requorum` rather than by `pytest`."""
    return _TYPED in os.environ


def name(mode: str) -> str:
    """Return what a sentence calls a mode: `requorum abort`, or --abort."""
    if is_command():
        return f"`{_render(_program(typed()), mode)}`"
    return _FORMS[mode][1][-1]


def command(
    mode: str,
    *,
    restore: str | None = None,
    to_revision: str | None = None,
    adding: Decisions = UNDECIDED,
    needs_key: bool = False,
) -> str:
    """Return the command that runs in another mode on this run's cluster, ready to paste.

    Args:
        restore: the value of --restore in a plan or a recovery; empty for none. The default is this run's.
        to_revision: the same for --to-revision, or `rescue` for --rescue. The default is none if `restore` is given.
        adding: flags to add to those that this run was given.
        needs_key: the snapshot is encrypted, even if its name does not show that.
    """
    own = os.environ.get(_SNAPSHOT, ""), os.environ.get(_REVISION, "")
    snapshot, revision = own if restore is None else (restore, "")
    revision = revision if to_revision is None else to_revision
    line = _render(_program(typed()), mode, *json.loads(os.environ.get(_CLUSTER, "[]")))
    if snapshot and mode in _RESTORING_MODES:
        line += f" --restore {shlex.quote(snapshot)}"
    if revision and mode in _RESTORING_MODES:
        line += " --rescue" if revision == "rescue" else f" --to-revision {shlex.quote(revision)}"
    if mode in _RESTORING_MODES:
        line += os.environ.get(_UNDELETE, "") if restore is None and to_revision is None else ""
        unknown = [KEY_FILE] if needs_key or snapshot.endswith(".age") else []
        paths = json.loads(os.environ.get(_IDENTITIES, "[]")) or unknown
        line += "".join(f" --identity {shlex.quote(path)}" for path in paths)
    given = _given()
    if mode == "abort" or (snapshot, revision) != own:  # the other flags were meant for other work
        given = Decisions(lost=given.lost)
    return line if mode == "checks" else f"{line} {given | adding}".rstrip()


def again(adding: Decisions) -> str:
    """Return the operator's command line with more flags, ready to paste. They replace any that they contradict."""
    kept, words = [], iter(_without_path(typed()))
    takes_value = {f"--{flag}": bool(metavar) for flag, (metavar, _) in FLAGS.items()}
    for word in words:
        if takes_value.get(word):
            next(words, None)
        elif word.partition("=")[0] not in takes_value:
            kept.append(word)
    end = kept.index("--") if "--" in kept else len(kept)
    return f"{shlex.join(kept[:end])} {_given() | adding} {shlex.join(kept[end:])}".rstrip()


def _given() -> Decisions:
    return Decisions.parse(json.loads(os.environ.get(_DECISIONS, "[]")))


def command_like(argv: Sequence[str], mode: str, inventory: str) -> str:
    """Return the command for a mode and an inventory, in the form of a recorded command line."""
    return _render(_program(argv), mode, inventory)


def repeated(argv: Sequence[str]) -> str:
    """Return a recorded command line, ready to paste."""
    return shlex.join(_without_path(argv))


def as_recovery(argv: Sequence[str]) -> str:
    """Return the recovery that has the same options as a recorded plan, precondition-only run or abort."""
    words = [word for word in _without_path(argv) if word not in _MODE_FLAGS]
    if program := _program(argv):
        words[len(program)] = "recover"
    return shlex.join(words)


def history_command(prefix: str) -> str:
    """Return the command that lists the deletions with a prefix in this run's cluster."""
    cluster = json.loads(os.environ.get(_CLUSTER, "[]"))
    return subcommand(shlex.join(["history", *(["-i", *cluster] if cluster else []), "--prefix", prefix]))


def join(words: Iterable[str]) -> str:
    """Return words for a shell. `printf` produces those that a terminal cannot show, such as a file name in Latin-1."""
    return " ".join(shlex.quote(word) if word.isprintable() else _as_printf(word) for word in words)


def _as_printf(word: str) -> str:
    escaped = re.sub(rb"[^\w./]", lambda found: b"\\%03o" % found[0][0], os.fsencode(word))
    return f"\"$(printf '{escaped.decode()}')\""


def subcommand(arguments: str) -> str:
    """Return `requorum ARGUMENTS`, or `python -m requorum ARGUMENTS` if that is how it was started."""
    return " ".join([*(_program(typed()) or COMMAND), arguments])


def _program(argv: Sequence[str]) -> tuple[str, ...]:
    """Return the words that start `requorum` in a command line; none if it is pytest's."""
    return next((words for words in (COMMAND, MODULE) if tuple(argv[: len(words)]) == words), ())


def _without_path(argv: Sequence[str]) -> list[str]:
    argv = list(argv)
    for index, word in enumerate(argv):
        if word.startswith("--identity="):
            argv[index] = f"--identity={key_file(word.partition('=')[2])}"
        elif index and argv[index - 1] == "--identity":
            argv[index] = key_file(word)
    if _program(argv):
        return argv
    first = argv[0] if argv else ""
    is_pytest = PurePath(first).name in ("pytest", "py.test") or first.endswith("pytest/__main__.py")
    return ["pytest", *(argv[1:] if is_pytest else argv)]


def _render(program: tuple[str, ...], mode: str, *cluster: str) -> str:
    ours, pytests = _FORMS[mode]
    words = [*program, *ours] if program else ["pytest", *pytests]
    return shlex.join([*words, "-i" if program else "--inventory", *cluster] if cluster else words)
