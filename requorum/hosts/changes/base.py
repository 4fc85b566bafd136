"""The base classes of the changes that run as one script on their host, and the shell snippets that they share."""

from abc import abstractmethod
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from requorum.common.parsing.backup_names import BACKUP_STEM
from requorum.common.parsing.etcd_log import readable_log
from requorum.common.shell import call, shell_script
from requorum.hosts.facts.client_host import Facts
from requorum.hosts.facts.shell import CTL
from requorum.remote.recording import filtered, recorded_errors
from requorum.remote.watch import is_watched, with_watch
from requorum.run.change import Change, ChangeFailedError, Shell

LABELLED = 'command -v getenforce >/dev/null && [ "$(getenforce)" != Disabled ]'
"""Shell condition: SELinux is enabled, so files have labels."""

HAS_LABELS = f"has_selinux_labels() {{ {LABELLED}; }}\n"
"""Defines `LABELLED` as the shell function `has_selinux_labels`."""

BACKUP_GLOB = f"{BACKUP_STEM}*"
"""Matches the backups inside a data directory, whether Requorum or an installer made them."""

UNFINISHED = ".requorum.new-??????"
"""The suffix, as a glob, of a temporary file that replaces another file once it is complete."""


def define(function: str, *lines: str) -> str:
    """Return the definition of a shell function, including its newline. It hands a command to a `.sh` file."""
    return "\n".join([f"{function}() {{", *lines, "}\n"])


def new_file(target: str) -> str:
    """Return shell code that creates the temporary file `$new` next to `target`, which is a quoted path.

    Leftovers of a killed attempt are removed first, so that no partial file or extra copy of a secret remains.
    """
    return f"rm -f {target}{UNFINISHED}\nnew=$(mktemp {target}{UNFINISHED.replace('?', 'X')}) || return 1"


def atomic_copy(source: str, to: str, beside: str = "") -> str:
    """Return shell code that copies a file with owner and mode, syncs it, and renames it into place. Both paths are quoted.

    The copy gets the SELinux label of the file it replaces, because a backup on NFS has NFS's label. `beside` is the path next to
    which the temporary file is created, if not `to`.
    """
    functions = HAS_LABELS + shell_script("hosts/changes/atomic_copy.sh")
    return f"""{functions}mkdir -p "$(dirname {to})" || return 1
{new_file(beside or to)}
copy_into_place {source} "$new" {to} || {{ rm -f "$new"; return 1; }}"""


_ALREADY_APPLIED = "requorum: already applied"
_DONE = "requorum: done"
_NEXT = "requorum: next change"


@dataclass(frozen=True)
class ScriptChange(Change[Shell]):
    """A change that runs as one script. Subclasses implement `describe`, `test` and `act`.

    The script checks whether the change is already applied. If not, it acts, and waits until the check passes. So the
    change takes one round trip.
    """

    @abstractmethod
    def test(self) -> str:
        """Return a shell condition that succeeds if the change is applied."""

    @abstractmethod
    def act(self) -> str:
        """Return the body of a shell function that applies the change.

        It may call `holds`, which runs `test`. It may define a function `found`, whose output is added to the error if the
        change does not take effect.
        """

    @property
    def script_seconds(self) -> float:
        """The deadline of the whole script, which leaves it time to report a timeout itself."""
        return self.seconds + 30

    @property
    def longest_seconds(self) -> float:
        return 0 if is_watched(self.act()) else self.seconds

    def script(self) -> str:
        body = (
            f"{CTL}\n"
            + define("holds", self.test())
            + define("act", self.act())
            + shell_script("hosts/changes/apply.sh")
            + call("apply_change", int(self.seconds), _ALREADY_APPLIED, _DONE)
        )
        return f"#: the change: check, apply if needed, wait until it is in effect\n{with_watch(body)}\n"

    def do(self, shell: Shell) -> bool:
        result = shell.run(filtered(self.script(), recorded_errors), seconds=self.script_seconds, change=True)
        return self._read_reply(result.exit, result.stdout, result.stderr)

    def do_with(self, shell: Shell, later: Sequence[ScriptChange]) -> Iterator[bool]:
        """Run the scripts in one command, each in a subshell. The first that fails ends the command."""
        changes = (self, *later)
        parts = [f"(\n{change.script().replace(CTL, '', 1)}) || exit\n" for change in changes]
        separator = f"echo '{_NEXT}'; echo '{_NEXT}' >&2\n"
        script = f"#: {len(changes)} changes, each only after the one before it\n{CTL}\n{separator.join(parts)}"
        seconds = sum(change.script_seconds for change in changes)
        result = shell.run(filtered(script, recorded_errors), seconds=seconds, change=True)
        *outputs, last_output = result.stdout.split(f"{_NEXT}\n")
        for change, output in zip(changes, outputs, strict=False):
            yield change._read_reply(0, output, "")
        yield changes[len(outputs)]._read_reply(result.exit, last_output, result.stderr.rpartition(f"{_NEXT}\n")[2])

    def _read_reply(self, exit_code: int, stdout: str, stderr: str) -> bool:
        """Return whether the script had to act. Raises ChangeFailedError if it has failed."""
        last = stdout.strip().rpartition("\n")[2]
        if exit_code != 0 or last not in (_ALREADY_APPLIED, _DONE):
            output = readable_log(recorded_errors(stderr or stdout))
            raise self._make_error(exit_code, output.strip()[-2000:])
        return last == _DONE

    def _make_error(self, exit_code: int, output: str) -> ChangeFailedError:
        """Return the error for a failed script. Override this if a caller has to tell its failures apart."""
        return ChangeFailedError(f"exit {exit_code}: {output}")


class ClientChange(ScriptChange):
    """A change that can also be applied to a client-only host, because it concerns a client of etcd or a plain file."""

    def after(self, facts: Facts) -> Facts:
        return facts


@dataclass(frozen=True)
class ChangeSequence(ClientChange):
    """Apply changes in order, each only after the previous one has taken effect. After an interruption, resume there.

    Use it for changes that take effect immediately and must not be separated. The journal records them as one change.
    """

    changes: tuple[ClientChange, ...]

    def describe(self) -> str:
        """Show the last change first, since the others only prepare for it."""
        *others, last = (change.describe() for change in self.changes)
        return "\n".join([last, *others])

    def test(self) -> str:
        return " &&\n".join(f"{{ {change.test()}\n}}" for change in self.changes)

    def act(self) -> str:
        parts = []
        for change in self.changes:
            parts.append(f"part_applied() {{\n{change.test()}\n}}\napply_part() {{\n{change.act()}\n}}")
            parts.append("part_applied || { apply_part && part_applied; } || return 1")
        return "\n".join(parts)

    def after(self, facts: Facts) -> Facts:
        for change in self.changes:
            facts = change.after(facts)
        return facts
