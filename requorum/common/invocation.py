"""Render commands in the form that the operator typed: `requorum plan -i FILE` or `pytest runbook/ --plan ...`.

A process has one current request. A worker or a simulation takes it from the run that it receives.
"""

import os
import re
import shlex
import sys
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from pathlib import PurePath

from requorum.common.decisions import UNDECIDED, Decisions
from requorum.common.options import DECISIONS, MODE_FLAGS, MODES
from requorum.common.request import COMMAND, KEY_FILE, Request, key_file, program_of
from requorum.common.shell import quote, sh

_current = Request()


def current() -> Request:
    return _current


def remember(request: Request) -> None:
    """Make this the request on which all advised commands are based."""
    global _current
    _current = request


@contextmanager
def remembering(request: Request) -> Iterator[None]:
    """Within the block, begin with this request. Afterwards, the earlier one is current again."""
    earlier = _current
    remember(request)
    try:
        yield
    finally:
        remember(earlier)


def typed() -> tuple[str, ...]:
    """Return the operator's command line."""
    return _current.typed or tuple(sys.argv)


def is_command() -> bool:
    """Return whether this run was started by `requorum` rather than by `pytest`."""
    return bool(_current.typed)


def name(mode: str) -> str:
    """Return what a sentence calls a mode: `requorum abort`, or --abort."""
    return f"`{Request(typed=typed()).command(mode)}`" if is_command() else MODES[mode][1][-1]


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
    own = _current.restore_as_typed or _current.restore, _current.to_revision
    snapshot, revision = own if restore is None else (restore, "")
    revision = revision if to_revision is None else to_revision
    given = _current.decisions
    if mode == "abort" or (snapshot, revision) != own:  # the other flags were meant for other work
        given = Decisions(lost=given.lost, skip_step=given.skip_step)
    return replace(
        _current,
        decisions=given | adding,
        restore=snapshot,
        to_revision=revision,
        undelete=_current.undelete if restore is None and to_revision is None else None,
        renew_certificates=_current.renew_certificates and not (snapshot or revision),
        defragment=_current.defragment and not (snapshot or revision),
        drill=_current.drill and not (snapshot or revision or _excludes_drill(adding)),
        identities=_current.identities or ((KEY_FILE,) if needs_key or snapshot.endswith(".age") else ()),
    ).command(mode)


def plain(
    mode: str, decisions: Decisions = UNDECIDED, *, renew_certificates: bool = False, defragment: bool = False
) -> str:
    """Return the command for this run's cluster with these decisions in place of this run's own, ready to paste."""
    decisions |= Decisions(skip_step=_current.decisions.skip_step)
    request = replace(
        _current, decisions=decisions, restore="", to_revision="", undelete=None, run_step=(), drill=False
    )
    return replace(request, renew_certificates=renew_certificates, defragment=defragment).command(mode)


def instead(mode: str, decisions: Decisions) -> str:
    """Return the command for this run's work with these decisions in place of its own, ready to paste."""
    return replace(_current, decisions=decisions, restore=_current.restore_as_typed or _current.restore).command(mode)


def again(adding: Decisions) -> str:
    """Return the operator's command line with more flags, ready to paste. They replace any that they contradict."""
    kept, words = [], iter(_without_path(typed()))
    takes_value = {option.flag: bool(option.value) for option in DECISIONS}
    for word in words:
        if takes_value.get(word):
            next(words, None)
        elif word == "--drill" and _excludes_drill(adding):
            continue
        elif word.partition("=")[0] not in takes_value:
            kept.append(word)
    end = kept.index("--") if "--" in kept else len(kept)
    return sh(t"{kept[:end]:words} {_current.render(_current.decisions | adding):raw} {kept[end:]:words}").rstrip()


def _excludes_drill(decisions: Decisions) -> bool:
    """Return whether these flags are for a real failure. The markers continue a drill without `--drill`."""
    return bool(replace(decisions, skip_step=()))


def as_argument(path: object) -> str:
    """Return a path in a form that no command takes for an option."""
    return f"./{path}" if str(path).startswith("-") else str(path)


def command_like(argv: Sequence[str], mode: str, inventory: str) -> str:
    """Return the command for a mode and an inventory, in the form of a recorded command line."""
    folders = (PurePath(word) for word in argv[1:] if PurePath(word).name in ("runbook", "checks"))
    project = next((str(folder.parent) for folder in folders if len(folder.parts) > 1), "")
    return Request(inventory=inventory, typed=tuple(argv), project=project).command(mode)


def repeated(argv: Sequence[str]) -> str:
    """Return a recorded command line, ready to paste."""
    return shlex.join(_without_path(argv))


def as_recovery(argv: Sequence[str]) -> str:
    """Return the recovery that has the same options as a recorded plan, precondition-only run or abort."""
    words = [word for word in _without_path(argv) if word not in MODE_FLAGS]
    if program := program_of(argv):
        words[len(program)] = "recover"
    return shlex.join(words)


def history_command(prefix: str) -> str:
    """Return the command that lists the deletions with a prefix in this run's cluster."""
    cluster = ["-i", _current.inventory, *_current.inherited_arguments] if _current.inventory else []
    return subcommand(shlex.join(["history", *cluster, "--prefix", prefix]))


def join(words: Iterable[str]) -> str:
    """Return words for a shell. `printf` produces those that a terminal cannot show, such as a file name in Latin-1."""
    return " ".join(quote(word) if word.isprintable() else _as_printf(word) for word in words)


def _as_printf(word: str) -> str:
    escaped = re.sub(rb"[^\w./]", lambda match: b"\\%03o" % match[0][0], os.fsencode(word))
    return f"\"$(printf '{escaped.decode()}')\""


def subcommand(arguments: str) -> str:
    """Return `requorum ARGUMENTS`, or `python -m requorum ARGUMENTS` if that is how it was started."""
    return " ".join([*(program_of(typed()) or COMMAND), arguments])


def own_prefixes() -> tuple[str, ...]:
    """Return how the commands of Requorum that this run advises can begin."""
    if is_command():
        return (subcommand(""),)
    return subcommand(""), *(Request(project=_current.project).command(mode) for mode in ("recovery", "checks"))


def _without_path(argv: Sequence[str]) -> list[str]:
    argv = list(argv)
    for index, word in enumerate(argv):
        if word.startswith("--identity="):
            argv[index] = f"--identity={key_file(word.partition('=')[2])}"
        elif index and argv[index - 1] == "--identity":
            argv[index] = key_file(word)
    if program_of(argv):
        return argv
    first = argv[0] if argv else ""
    is_pytest = PurePath(first).name in ("pytest", "py.test") or first.endswith("pytest/__main__.py")
    return ["pytest", *(argv[1:] if is_pytest else argv)]
