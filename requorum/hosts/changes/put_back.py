"""Copy a member's database and WAL into its configured directories. Whatever is there is moved aside and kept."""

from abc import abstractmethod
from dataclasses import dataclass

from requorum.common.shell import assign, call, sh, shell_script
from requorum.hosts.changes.base import ScriptChange
from requorum.hosts.changes.data_dir import MOVE_FUNCTIONS
from requorum.hosts.launchers.facts.process import IS_RUNNING
from requorum.remote import lock


@dataclass(frozen=True)
class _PutBack(ScriptChange):
    data_dir: str
    wal_dir: str
    aside: str
    """A new directory in the data directory. It stages the copy, and receives the files that the copy replaces."""

    seconds = 120

    def test(self) -> str:
        return sh(t"[ -f {self.aside}/complete ]")

    def act(self) -> str:
        functions = MOVE_FUNCTIONS + shell_script("hosts/changes/put_back.sh")
        variables = assign(
            put_data=self.data_dir,
            put_snap=f"{self.data_dir}/member/snap",
            put_wal=self.wal_dir,
            put_aside=self.aside,
            put_staged=f"{self.aside}/new",
        )
        mark_complete = 'touch "$put_aside/complete" && chown --reference="$put_aside" "$put_aside/complete"'
        return f"{functions}{variables}{self._put_back()} && {mark_complete}"

    @abstractmethod
    def _put_back(self) -> str:
        """Return shell code that ends with the command that stages the copy and puts it in place."""


@dataclass(frozen=True)
class PutBackCopy(_PutBack):
    """Put back the data in another directory, which stays as it is. Fails while etcd is running."""

    source: str
    """The directory that contains `snap` and `wal`."""

    def describe(self) -> str:
        snap = f"{self.data_dir}/member/snap"
        return sh(t"cp -p {self.source}/snap/* {snap}/ && cp -p {self.source}/wal/*.wal {self.wal_dir}/")

    def _put_back(self) -> str:
        return IS_RUNNING + shell_script("hosts/changes/put_back_copy.sh") + call("put_back_copy", self.source)


@dataclass(frozen=True)
class PutBackOpenFiles(_PutBack):
    """Freeze etcd, put back the files that it has open, and kill it. After a failure, it continues to run.

    The files of a frozen process are as after a power loss, which etcd survives. It must never continue once they are in
    place, not even for a clean stop, because it would acknowledge writes that the copy lacks.
    """

    pid: int
    started: int
    """The start time of the process in clock ticks. It guards against a reused process ID."""

    def describe(self) -> str:
        copy = sh(t"cp /proc/{self.pid:raw}/fd/<database and WAL> {self.data_dir}/member/")
        return f"kill -STOP {self.pid} && {copy} && kill -KILL {self.pid}"

    def _put_back(self) -> str:
        functions = lock.IS_RUNNING + shell_script("hosts/changes/put_back_open_files.sh")
        return functions + assign(frozen_pid=self.pid, frozen_started=self.started) + "put_back_open_files"
