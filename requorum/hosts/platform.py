"""The extension point for what uses etcd, and so has to follow its member list."""

from pathlib import PurePosixPath
from typing import ClassVar, Generic, TypeVar

from requorum.common.problems import Problem
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts.client_host import AnyFacts
from requorum.hosts.facts.clients import ClientState
from requorum.remote import Output
from requorum.remote.answers import TIMEOUT_EXITS
from requorum.run.change import Change

RunT = TypeVar("RunT")
"""`hosts.recovery.run.Run`. It is a parameter because the run holds its platforms, and so imports this module."""


class Platform(Generic[RunT]):
    """What a run and the generic steps need from a platform. Most methods do nothing unless they are overridden.

    Editing endpoints and restarting clients is not part of this interface. Each platform has its own steps and fixture for
    that, because their place in the runbook matters. Instances are pickled for the xdist workers.
    """

    name: ClassVar[str]
    """The name of the platform's fact, and its key in `facts.clients`."""
    is_quick: ClassVar[bool] = False
    """The survey command is run together with `QUICK_FACTS`."""

    # Survey

    def command(self, host: str, *, again: bool) -> str:
        """Return the command that reads the client on a host; empty to skip the host.

        With `again`, the command may leave out what does not change during a recovery.
        """
        return ""

    def check_output(self, host: str, output: Output) -> None:
        """Raise UnexpectedOutputError, with advice, if the command has failed."""

    def may_have_api_server(self, output: Output) -> bool:
        """Return whether the run must refuse if this output is unusable. Otherwise the client is then left alone."""
        return bool(output.stdout) or output.exit in TIMEOUT_EXITS  # A host without the client prints nothing.

    def parse(self, output: str, known: ClientState | None) -> ClientState | None:
        """Parse the command's output; return None if the host has no such client. Raises ValueError.

        `known` is the state that was read before, if any.
        """
        return None

    def read_local(self, run: RunT) -> object | None:
        """Return the platform's state on the control node, for `Run.local_state`. Called after the hosts are surveyed."""
        return None

    def amend_diagnosis(self, run: RunT, diagnosis: HostDiagnosis) -> HostDiagnosis:
        """Return the diagnosis with any work added that is pending on the control node."""
        return diagnosis

    # Messages for the operator

    def notes(self, run: RunT) -> list[str]:
        """Return what the operator should know once the verdict is given."""
        return []

    def planned_changes(self, run: RunT) -> list[tuple[str, str]]:
        """Return what this run will change, as pairs of label and text, for the operator to confirm."""
        return []

    def snapshot_note(self, facts: AnyFacts) -> str:
        """Return why the platform's own snapshot method is not used on a host while there is no quorum, if it has one."""
        return ""

    def snapshot_fallback(self, run: RunT, facts: AnyFacts, directory: PurePosixPath) -> str:
        """Return why the snapshot in a directory was not saved with the platform's own method, if that failed."""
        return ""

    def manual_tasks(self, run: RunT) -> list[str]:
        """Return what the operator has to do after the recovery."""
        return []

    def remarks(self, run: RunT) -> list[str]:
        """Return additions to the answer of a successful run."""
        return []

    # Joining

    def after_join(self, run: RunT, host: str) -> list[Change]:
        """Return quick changes that let a host's client start while the other hosts join. A later step must repeat them."""
        return []

    # Rollback

    def rollback_obstacles(self, run: RunT) -> list[Problem]:
        """Return what prevents the platform's state on the control node from being restored."""
        return []

    def roll_back(self, facts: AnyFacts, *, restarts: bool) -> list[Change]:
        """Return the changes that restore the client on a host. It may be restarted only if `restarts` is true."""
        return []
