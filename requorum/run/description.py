"""What the terminal, the confirmation and the plan ask about a procedure, however etcd is deployed."""

from abc import ABC, abstractmethod
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Generic, NamedTuple, TypeVar

from requorum.audit.journal.records import Record
from requorum.audit.report.terms import Terms
from requorum.run.base_run import BaseRun
from requorum.run.diagnosis import Diagnosis, RollbackPlan
from requorum.run.verdict import Verdict

Item = tuple[str, str]
"""A label and its text. An item without a label is a paragraph of its own. Only -v shows a text that is `Routine`."""
SomeRun_co = TypeVar("SomeRun_co", bound=BaseRun, covariant=True)

COMPANIONS = "Programs"
"""The label of the item. Programs come and go, so it is not binding."""

PROTECTION = "Protect"
"""The label of what keeps another cluster away from the survivor. It depends on which of them is running at the moment."""
TAKEN, REVISION = "Taken", "Revision"
"""The labels of a snapshot's age and of the bump. Their numbers can grow."""
REASON = "Reason"
"""The label of why a host is left out. It may have a number that changes, such as the free space."""
DATA_LOSS = "Data loss"
WARNING = "Warning"
NOT_BINDING = (COMPANIONS, PROTECTION, TAKEN, REVISION, REASON)
"""The labels of the items that may change without voiding a confirmation."""


class Description(ABC, Generic[SomeRun_co]):
    """A view of a run that puts a procedure into words."""

    def __init__(self, run: SomeRun_co) -> None:
        self.run = run

    # Asked of every procedure. One that is not concerned adds nothing.

    def records(self) -> Iterable[Record]:
        """Return what the journal needs for the report, besides the verdict."""
        return ()

    def explain_verdict(self) -> str:
        """Return what the verdict means, if the usual sentence does not fit."""
        return ""

    def explain_refusal(self) -> str:
        """Return why the run was refused, if the usual sentence does not fit."""
        return ""

    def inputs(self) -> Iterable[Item]:
        """Return what the terminal shows below the members table."""
        return ()

    def remarks(self) -> Iterable[str]:
        """Return additions to the answer of a successful run."""
        return ()

    # Asked of each procedure that the run carries out

    @abstractmethod
    def consequences(self) -> Iterable[Item]:
        """Return what the operator confirms. A later survey that changes it voids the confirmation."""

    @abstractmethod
    def closing(self, *, has_site_steps: bool) -> Iterable[Item]:
        """Return the end of the confirmation, which says where the point of no return is."""

    def plan_roles(self) -> Mapping[str, Collection[str]]:
        """Return the roles that plan.json records, each with its hosts."""
        return {}

    def results(self) -> Iterable[Item]:
        """Return what the end of the screen shows once the procedure has succeeded."""
        return ()

    # Asked of the procedure after which the run is named

    @property
    @abstractmethod
    def terms(self) -> Terms:
        """The words for the procedure and its result."""

    def heading(self) -> str:
        """Return the first sentence of the confirmation."""
        verdict = self.run.current_diagnosis.reported_verdict.value
        return f"This run will recover cluster {self.run.inventory.cluster} (verdict: {verdict})."

    def outline(self) -> Iterable[str]:
        """Return the main actions in their order, a sentence or two for each. The items that they cover are `Routine`."""
        return ()

    def describe_progress(self) -> str:
        """Return what the earlier runs of an unfinished recovery have done."""
        return ""

    @property
    def planned(self) -> str:
        """What the summary of a plan calls the work that is left."""
        return self.terms.noun

    def listing(self) -> Iterable[Item]:
        """Return what is shown after the evidence, even if the run is refused, and is kept with the confirmation."""
        return ()

    def exceptions(self) -> Iterable[Item]:
        """Return what the confirmation says will be left as it is."""
        return ()

    @property
    def survivor(self) -> str:
        """The host whose data is kept; empty if there is none."""
        return self.run.diagnosis.survivor if self.run.diagnosis else ""

    @property
    def snapshot_hash(self) -> str:
        """The SHA-256 of the snapshot that the cluster starts from; empty if there is none."""
        return ""

    def placeholders(self) -> Iterable[tuple[str, str]]:
        """Return the values that differ between runs of one plan, each with what plan.json has in its place."""
        return ()

    @property
    def refusal(self) -> Diagnosis | RollbackPlan | None:
        """The problems that keep the run from acting, and their advice."""
        diagnosis = self.run.diagnosis
        return None if diagnosis is None or diagnosis.may_continue else diagnosis

    @property
    def must_end_serving(self) -> bool:
        """The run changes hosts, and has succeeded only if the cluster serves afterwards."""
        return self.run.changes and not self.terms.is_rollback

    @property
    def awaits_quorum(self) -> bool:
        """The run waits for the cluster to serve after its last step, and fails if it does not."""
        return self.must_end_serving

    def selects(self, when: Collection[Verdict]) -> bool:
        """Return whether a step with this `when` belongs to the run."""
        return self.run.current_diagnosis.verdict in when

    def ending(self) -> tuple[str, list[str]] | None:
        """Return the result class and answer once every step has passed; None if the cluster's health decides them."""
        return None


class Descriptions(NamedTuple):
    """The procedures of one run."""

    all: Sequence[Description[BaseRun]]
    active: Sequence[Description[BaseRun]]
    """Those that the run carries out, under one confirmation."""
    leading: Description[BaseRun]
    """The one after which the run is named."""
