"""Back up a v2 store with `etcdctl backup`, and list the keys of each copy in a sandbox etcd."""

from dataclasses import dataclass

from requorum.common.parsing.backup_names import SUMS
from requorum.common.shell import assign, call, quote, sh, shell_script
from requorum.etcd.storage.v2_keys import READ2
from requorum.hosts.changes import sandbox
from requorum.hosts.changes.base import ScriptChange
from requorum.hosts.facts.state.v2_api import CTL2, DENIED
from requorum.remote.sync import SET_SYNC_PROGRAM

COPY = "copy.keys"
"""The keys in the copy of the data directory that was made while there was no quorum."""
LIVE_COPY = "live-copy.keys"
"""The keys in a temporary copy of the data of a member that has quorum."""
BACKUP = "backup.keys"
"""The keys in the output of `etcdctl backup`."""
BEFORE, AFTER = "before.keys", "after.keys"
"""The keys that the running member served just before and just after its data was read."""

UNUSABLE = "unusable"
"""The file that says why the output of `etcdctl backup` was discarded."""
UNREAD = "unread"
"""The file that says why a list of keys is missing."""

_HAS_CREDENTIALS = '[ -n "$etcd_login$etcd_client_cert" ] && type -P openssl > /dev/null'
"""When the sandbox uses a certificate. That is preferred to the password, because the v2 API has its own users."""

OPTIONAL = shell_script("hosts/procedures/v2/optional.sh")
"""Defines the shell function `optional`, for a part that the backup can do without."""

_ETCDCTL_BACKUP = shell_script("hosts/procedures/v2/etcdctl_backup.sh")


def _define_ask() -> str:
    """Return the sandbox's query, which lists its v2 keys."""
    functions = READ2 + shell_script("hosts/procedures/v2/sandbox_keys.sh")
    query = call("list_sandbox_v2_keys", sandbox.CERTIFICATE, sandbox.KEY, DENIED)
    return f"ask() {{\n{functions}{query}\n}}"


@dataclass(frozen=True)
class BackUpV2(ScriptChange):
    """Start a sandbox etcd on a copy of the data, list its v2 keys, and run `etcdctl backup` on the sandbox's data.

    `etcdctl backup` is never given the member's own WAL. Up to 3.4 it drops the v3 entries and subtracts their number from
    the commit index, including entries above that index. The result loses committed v2 writes, or etcd cannot start on it.
    The sandbox's forced start leaves a WAL without uncommitted entries, for which the subtraction is correct.

    A list of keys or an etcdctl backup that cannot be made is left out, with the reason in `UNREAD` or `UNUSABLE`, as long
    as the v2 data is saved in another form. The directory gets its name and checksums only when it is complete.
    `V2Store` compares the lists.
    """

    source: str
    """The data directory of the running member, or its verified copy."""
    wal: str
    """The WAL directory; empty for `member/wal` in `source`."""
    owner: str
    """The sandbox runs as the owner of this path."""
    to: str
    scratch: str
    version: str
    running: bool
    """The cluster has quorum, and `source` is the member's own directory."""
    serves: bool
    """The member answers v2 reads."""
    by_etcdctl: bool
    """This etcdctl has the `backup` command."""
    loading: int = 0
    """Extra seconds for the sandbox to load the database."""
    database: str = ""
    """A snapshot to use instead of the database in `source`, which a running member writes to."""
    lists: str = ""
    """A directory with the lists of keys that were made before the forced start. They move into the backup."""
    not_planned = ("owner", "version", "running", "serves", "loading", "database", "lists")

    def describe(self) -> str:
        own_wal = sh(t" and {self.wal}") if self.wal else ""
        start = sh(t"start a sandbox etcd in {self.scratch} on a copy of {self.source}{own_wal:raw}")
        lines = [sh(t"{start:raw}; list its v2 keys in {self.to}")]
        if self.by_etcdctl:
            lines.append(sh(t"ETCDCTL_API=2 etcdctl backup --data-dir {self.scratch}/data --backup-dir {self.to}/data"))
            lines.append("start a sandbox etcd on that backup; list its v2 keys")
        return "\n".join(lines)

    def test(self) -> str:
        return sh(t"[ -f {self.to}/{SUMS:raw} ]")

    def act(self) -> str:
        wal = quote(self.wal) if self.wal else sh(t"{self.source}/member/wal")
        lines = [
            self._variables(),
            *(CTL2, READ2, sandbox.SAME, sandbox.STOP, sandbox.INSIDE, _define_ask(), OPTIONAL),
            shell_script("hosts/procedures/v2/backup.sh"),
            self._sandbox("list_copy", sh(t"{self.source}/member/snap"), wal, self._copy_keys, self.database),
            call("begin_v2_backup", self.running, self.serves) + " || return 1",
        ]
        if self.by_etcdctl:
            lines += [
                _ETCDCTL_BACKUP,
                self._sandbox("list_backup", '"$part/data/member/snap"', '"$part/data/member/wal"', BACKUP),
                "add_etcdctl_backup",
            ]
        lines.append("finish_v2_backup || drop")
        return "\n".join(lines)

    @property
    def _copy_keys(self) -> str:
        return LIVE_COPY if self.running else COPY

    def _variables(self) -> str:
        """Return the shell code that sets the variables of `backup.sh` and `etcdctl_backup.sh`."""
        paths = assign(
            v2_destination=self.to, part=f"{self.to}.part", scratch=self.scratch, v2_earlier_lists=self.lists
        )
        file_names = assign(
            v2_copy_list=self._copy_keys,
            v2_backup_list=BACKUP,
            v2_before_list=BEFORE,
            v2_after_list=AFTER,
            v2_unread=UNREAD,
            v2_unusable=UNUSABLE,
            v2_checksums=SUMS,
        )
        return f"{paths}{file_names}{SET_SYNC_PROGRAM}"

    def _sandbox(self, function: str, snap: str, wal: str, keys: str, database: str = "") -> str:
        """Return a shell function that starts the sandbox on a copy of `snap` and `wal`, and saves its v2 keys."""
        return f"""{function}() {{
{sandbox.prepare(quote(self.scratch), quote(self.owner), self.version, self.loading)}
{sandbox.copy(snap, wal, quote(database) if database else "")}
{sandbox.answer("--enable-v2", tls_if=_HAS_CREDENTIALS)}
cp "$scratch/answer" "$part/{keys}"
}}"""

    @property
    def seconds(self) -> float:
        """Allow for several gigabytes on a slow disk, and two sandboxes."""
        return 900 + 2 * (sandbox.SECONDS + self.loading)
