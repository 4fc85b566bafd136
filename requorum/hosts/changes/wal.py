"""Append records to a stopped member's WAL, after testing them on a copy, and undo that. See docs/design/wal.md."""

import base64
from dataclasses import dataclass, replace
from typing import cast

from requorum.common.shell import assign, call, quote, sh, shell_script
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.expected_state import PACKED, Prediction, parse_pages, unpacked
from requorum.etcd.storage.replayed import PendingWrites
from requorum.hosts.changes import sandbox
from requorum.hosts.changes.base import HAS_LABELS, ScriptChange, define
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.machine.system import COMMITTED, RAN
from requorum.hosts.facts.state.wal_files import SHA256
from requorum.hosts.launchers.facts.process import IS_RUNNING
from requorum.hosts.launchers.facts.runtime import TOOL
from requorum.remote import Remote
from requorum.remote.watch import with_watch
from requorum.run.change import ChangeFailedError, Shell, describe_failure

_NAMES = assign(wal_committed_name=COMMITTED, wal_ran_suffix=RAN)
_WRITTEN_SINCE = shell_script("hosts/changes/wal_written.sh") + _NAMES


@dataclass(frozen=True)
class Append:
    """One record to append to the newest WAL segment.

    Everything after the last valid record becomes zeros, because etcd 3.3 and 3.4 crash on a torn record that is not zeroed.
    """

    segment: str
    offset: int
    """The byte at which the valid records end."""
    size: int
    """The size of the segment file."""
    sha256: str
    """The checksum of the bytes before `offset`; empty if it is not known."""
    record: bytes

    def test(self, wal_dir: str) -> str:
        """Return a shell condition that succeeds if the record is in place."""
        path = f"{wal_dir}/{self.segment}"
        count = len(self.record)
        read = sh(t"dd if={path} skip={self.offset} count={count} iflag=skip_bytes,count_bytes,fullblock status=none")
        return f'[ "$({read} | base64 -w0)" = {base64.b64encode(self.record).decode()} ]'

    def guard(self, wal_dir: str) -> str:
        """Return shell code that fails unless etcd is stopped and the segment is unchanged since it was read."""
        path = f"{wal_dir}/{self.segment}"
        same = sh(t'[ "$(sha256_of {self.offset} {path})" = {self.sha256} ]') if self.sha256 else "true"
        return sh(t"""{IS_RUNNING:raw}{SHA256:raw}
! etcd_lives || {{ echo "etcd is running, so its WAL was not changed" >&2; return 1; }}
[ "$(stat -c %s {path})" = {self.size} ] && {same:raw} || {{
  echo {path}" has changed since it was read" >&2; return 1; }}""")

    def to(self, copy: str) -> str:
        """Return shell code that appends the record to a copy of the segment. `copy` is a quoted path."""
        size = max(self.size, self.offset + len(self.record))
        return f"""truncate -s {self.offset} {copy} && truncate -s {size} {copy} &&
  printf %s {base64.b64encode(self.record).decode()} | base64 -d |
    dd of={copy} seek={self.offset} oflag=seek_bytes conv=notrunc status=none"""


@dataclass(frozen=True)
class CommitWal(ScriptChange):
    """Append a record to the WAL of a stopped member, by replacing the segment atomically.

    Until etcd runs again, the original segment can be restored. It must be restored before the old cluster restarts: the record
    may commit entries that no peer has, and etcd crashes if committed entries differ.

    Originals saved before etcd last ran lack what it has acknowledged since, and must never be restored. Their directory is
    renamed first.
    """

    wal_dir: str
    append: Append
    aside: str
    """The directory in which the original is saved, named SEGMENT.LENGTH after the length of its records."""
    can_share_command = True
    not_planned = ("append",)

    def describe(self) -> str:
        append = self.append
        return sh(
            t"append a hard state to {self.wal_dir}/{append.segment:raw} at byte {append.offset:raw}: {append.record.hex():raw}\n"
            t"save the original segment as {self._saved}"
        )

    @property
    def _saved(self) -> str:
        return f"{self.aside}/{self.append.segment}.{self.append.offset}"

    def test(self) -> str:
        return self.append.test(self.wal_dir)

    def act(self) -> str:
        segment = f"{self.wal_dir}/{self.append.segment}"
        return (
            f"set -o pipefail\n{self.append.guard(self.wal_dir)}\n"
            + HAS_LABELS
            + shell_script("hosts/changes/wal_commit.sh")
            + _NAMES
            + define("append_record", self.append.to('"$1"'))
            + call("commit_wal", self.wal_dir, segment, self.aside, self._saved)
        )

    seconds = 120
    """Allow for a segment of several hundred megabytes on a slow disk."""


@dataclass(frozen=True)
class VerifyOnCopy(ScriptChange):
    """Start a sandbox etcd on a copy of the data with the record appended, and compare its keys with a prediction."""

    data_dir: str
    wal_dir: str
    append: Append
    scratch: str
    version: str
    """The etcd version that will be forced. The sandbox uses the same one, since versions fail in different ways."""
    prediction: PendingWrites | Prediction | None
    """None under `--plan`, where the change is only described."""
    loading: int = 0
    """Extra seconds for the sandbox to load the database."""
    not_planned = ("append", "version", "prediction", "loading")

    def describe(self) -> str:
        return sh(
            t"copy the data to {self.scratch}, with the record; start etcd there with --force-new-cluster in its own "
            t"network namespace; compare the keys with the prediction from the WAL; remove the copy"
        )

    def test(self) -> str:
        return "false  # the test is never skipped"

    def act(self) -> str:
        needs_login = self.prediction is not None and self.prediction.auth is not None
        ask = sandbox.ALL_KEYS
        if isinstance(self.prediction, PendingWrites):
            ask = sandbox.changes_since(self.prediction.db.revision)
        # Without a password, only a certificate gives access to a copy that has authentication enabled.
        tls_if = '[ -z "$etcd_login" ]' if needs_login else "false"
        copied_segment = sh(t'"$scratch"/data/member/wal/{self.append.segment}')
        steps = [
            "set -o pipefail",
            # The input is read first, so that no other command can consume it.
            "queries=$(cat) || return 1",
            self.append.guard(self.wal_dir),
            sandbox.SAME + sandbox.STOP + sandbox.INSIDE + ask,
            sandbox.prepare(quote(self.scratch), quote(self.data_dir), self.version, self.loading),
            sandbox.copy(sh(t"{self.data_dir}/member/snap"), quote(self.wal_dir)),
            f"{self.append.to(copied_segment)} || return 1",
            # An empty line would be taken for a query.
            '{ [ -z "$queries" ] || echo "$queries"; } > "$scratch/queries" || return 1',
            sandbox.answer(tls_if=tls_if, syncs=False),
            f'cat "$scratch/answer" | {PACKED}',
        ]
        return "\n".join(steps)

    @property
    def seconds(self) -> float:
        """Allow for the sandbox and a slow disk. The deadline starts again while the copy grows."""
        return 900 + sandbox.SECONDS + self.loading

    def script(self) -> str:
        return with_watch(f"{TOOL}\nact() {{\n{self.act()}\n}}\nact\n")

    def do(self, shell: Shell) -> bool:
        """Run the test. Raises ChangeFailedError if the sandbox does not start, or its keys differ from the prediction."""
        if self.prediction is None:
            raise ChangeFailedError("There is no prediction to compare with.")
        queries = self.prediction.queries if isinstance(self.prediction, PendingWrites) else b""
        # The keys go to standard input, because the journal records commands.
        result = cast(Remote, shell).run(self.script(), seconds=self.seconds + 30, change=True, stdin=queries)
        if result.exit != 0:
            raise sandbox.failure(describe_failure(result))
        try:
            output = unpacked(result.stdout)
            if isinstance(self.prediction, PendingWrites):
                differences = self.prediction.differences(output)
            else:
                differences = self.prediction.differences(*parse_pages(output))
        except DataError as error:
            raise sandbox.failure(f"The effect of the WAL cannot be predicted: {error}") from None
        except ValueError as error:
            raise sandbox.failure(f"The sandbox etcd's response cannot be parsed: {error}") from None
        if differences:
            details = "\n".join(differences)
            raise sandbox.failure(f"The sandbox etcd's keys differ from the prediction from the WAL:\n{details}")
        return True


def wal_written_since(wal_dir: str, aside: str) -> str:
    """Return a script that lists the segments that can no longer be restored, including those `CommitWal` found outdated."""
    return _WRITTEN_SINCE + call("written_since", wal_dir, aside) + "\n" + call("list_outdated_segments", aside)


@dataclass(frozen=True)
class RestoreWal(ScriptChange):
    """Restore the WAL segments of a stopped member to their state before `CommitWal`."""

    wal_dir: str
    aside: str
    """The directory of the originals, named SEGMENT.LENGTH. If they were restored manually, it is just removed."""

    def describe(self) -> str:
        return sh(t"mv {self.aside}/*.wal.* to their names in {self.wal_dir}/")

    def test(self) -> str:
        return sh(t"[ ! -d {self.aside} ]")

    def act(self) -> str:
        functions = IS_RUNNING + _WRITTEN_SINCE + shell_script("hosts/changes/wal_restore.sh")
        return functions + call("restore_wal", self.wal_dir, self.aside)

    seconds = 120
    """Allow for a segment of several hundred megabytes on a slow disk."""

    def after(self, facts: HostFacts) -> HostFacts:
        return replace(facts, machine=replace(facts.machine, saved_segment=""))
