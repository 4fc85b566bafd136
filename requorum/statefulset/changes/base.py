"""The base class of the changes to a StatefulSet."""

from abc import abstractmethod
from collections.abc import Callable
from dataclasses import dataclass, field

from requorum.common.waiting import wait_out
from requorum.common.wording import lines
from requorum.remote import RemoteError
from requorum.remote.errors import ConnectionLostError, LastingError
from requorum.run.change import Change, ChangeFailedError
from requorum.statefulset.access.etcdctl import EtcdctlError
from requorum.statefulset.access.pods import START_SECONDS
from requorum.statefulset.access.session import MemberShell, Session
from requorum.statefulset.facts.objects import Workload


@dataclass(frozen=True)
class ClusterChange(Change[MemberShell]):
    """A change that is made through kubectl, and only while the run has the lock."""

    workload: Workload = field(repr=False)

    def plan_values(self) -> dict[str, object]:
        return super().plan_values() | {"statefulset": self.workload.name}

    @abstractmethod
    def apply(self, session: Session) -> bool | None:
        """Make the change, or return False if it was not needed. Raises ChangeFailedError and RemoteError."""

    def do(self, shell: MemberShell) -> bool:
        session = shell.session
        try:
            session.lock.patch()
            return self.apply(session) is not False
        except ConnectionLostError, LastingError:
            raise
        except RemoteError as error:
            raise ChangeFailedError(lines(f"Expected: {error.expected}.", error.found, error.advice)) from None

    @property
    def seconds(self) -> float:
        return START_SECONDS

    def _await(self, find_obstacle: Callable[[], str]) -> None:
        """Repeat an attempt until it returns no obstacle. A refusal from etcd counts as one."""

        def attempt() -> str:
            try:
                return find_obstacle()
            except EtcdctlError as error:
                return error.found

        if obstacle := wait_out(attempt, self.seconds):
            raise ChangeFailedError(f"After {self.seconds:.0f} s: {obstacle}")


class Transfer(ClusterChange):
    """A change that may take as long as it makes progress."""

    @property
    def longest_seconds(self) -> float:
        return 0
