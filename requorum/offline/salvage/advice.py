"""The advice that differs between `requorum recover` and `requorum salvage`."""

import os
from collections.abc import Sequence
from dataclasses import replace
from itertools import count
from pathlib import Path

from requorum.common import invocation
from requorum.common.decisions import Decisions
from requorum.common.request import UndeleteRequest, identity_arguments
from requorum.common.shell import sh
from requorum.etcd.snapshot import RESCUE


def is_argument(key: bytes) -> bool:
    """Return whether a printed command can name a key. A shell drops NULs, and the last newline of a substitution."""
    return b"\0" not in key and not key.endswith(b"\n")


def get_command(path: Path, key: bytes, options: Sequence[str]) -> str:
    """Return a `requorum get` command."""
    operands = [str(path), os.fsdecode(key)]
    words = [*operands, *options]
    if any(operand.startswith("-") for operand in operands):
        words = [*options, "--", *operands]
    return invocation.subcommand(invocation.join(["get", *words]))


def find_unused_output() -> Path:
    """Return a name for the result of a salvage that no file in the working directory has."""
    names = (f"salvaged-{number}.db" if number > 1 else "salvaged.db" for number in count(1))
    return Path(next(name for name in names if not os.path.lexists(name)))


class Advice:
    naming = "with `--restore`"
    """Completes "name a snapshot"."""
    without_data = "Restore a snapshot with `--restore`, and without `--to-revision`."
    alternatives = "choose an earlier revision with `--to-revision`, or restore a snapshot with `--restore` alone."
    """What remains if a replay fails."""
    safeguard = "The current data is backed up first."
    selecting = "with `--restore`"
    """Completes "name a snapshot", if that snapshot is to select one of several histories."""

    def command(self, revision: int | str | None, restore: str | None = None, *, accept_loss: bool = False) -> str:
        """Return the command that leads to a revision, or to `RESCUE`. `restore` is as in `invocation.command`."""
        adding = Decisions(accept_loss=accept_loss)
        return invocation.command("recovery", restore=restore, to_revision=str(revision or ""), adding=adding)

    def keeping(self, member: str, revision: int | str | None) -> str:
        return invocation.command("recovery", adding=Decisions(survivor=member))

    def reading(self, files: Sequence[str], key: bytes, revision: int, *, is_prefix: bool) -> str:
        """Return the command that reads a key, or lists a prefix, from these files; empty if there is none."""
        return ""


class PathAdvice(Advice):
    """Advice for a salvage of local files. Every command repeats `arguments`."""

    naming = "as another path"
    without_data = "Add the path of another member's data directory, or of a snapshot or backup."
    alternatives = "name the cluster's own etcd with `--etcd`, or choose an earlier revision with `--to-revision`."
    safeguard = "The given files are not changed."
    selecting = "as the only path"

    def __init__(self, arguments: Sequence[str], paths: Sequence[Path] = (), identities: Sequence[Path] = ()) -> None:
        self._arguments = arguments
        self._paths = paths
        self._identities = identities

    def command(self, revision: int | str | None, restore: str | None = None, *, accept_loss: bool = False) -> str:
        """Return the command that leads to a revision. Every base is among the paths, so `restore` is not needed."""
        options = ["--rescue"] if revision == RESCUE else ["--to-revision", str(revision)] * bool(revision)
        options += ["--accept-loss"] * accept_loss
        return invocation.subcommand(invocation.join(["salvage", *self._arguments, *options]))

    def keeping(self, member: str, revision: int | str | None) -> str:
        return sh(t"{self.command(revision):raw} {f'--prefer={member}'}")

    def reading(self, files: Sequence[str], key: bytes, revision: int, *, is_prefix: bool) -> str:
        paths = self._paths
        if len(paths) > 1:  # `get` takes one path, which must have all of the files.
            paths = [path for path in paths if all(Path(file).is_relative_to(path) for file in files)]
        if not paths or not is_argument(key):
            return ""
        options = ["--prefix", "--keys-only"] if is_prefix else []
        return get_command(paths[0], key, [*options, "--rev", str(revision), *identity_arguments(self._identities)])


class UndeleteAdvice(Advice):
    """Advice for an undelete, which must never lead to a rollback of the cluster."""

    naming = "with `--from-backup`"
    without_data = "Name a snapshot with `--from-backup`, and omit `--from-revision`."
    alternatives = "choose an earlier revision with `--from-revision`, or use `--from-backup` alone."

    def __init__(self, request: UndeleteRequest) -> None:
        self._request = request

    def command(self, revision: int | str | None, restore: str | None = None, *, accept_loss: bool = False) -> str:
        """Return the command that takes the same keys from another revision or backup."""
        backup = self._request.backup if restore is None else restore
        request = replace(self._request, revision=revision if isinstance(revision, int) else 0, backup=backup)
        start = invocation.command("recovery", restore="", needs_key=backup.endswith(".age"))
        return sh(t"{start:raw} {request.arguments:words}")


RECOVERY = Advice()
