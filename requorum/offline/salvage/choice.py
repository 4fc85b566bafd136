"""Keep the inputs of one history, name the others, and ask if the operator has to choose."""

from collections.abc import Callable, Sequence
from contextlib import ExitStack
from dataclasses import dataclass

from requorum.common.problems import Problem
from requorum.common.text import plural
from requorum.offline.backups.snapshot_file import SnapshotError
from requorum.offline.salvage.inputs import Input
from requorum.offline.salvage.inspection.histories import Histories, History
from requorum.offline.salvage.inspection.member import Inspection, inspect_input

SEVERAL_HISTORIES = (
    "Some of this data may be from another cluster, or from a history that a restore has replaced. "
    "A higher revision is newer only within one history."
)


@dataclass(frozen=True)
class Choice:
    inputs: Sequence[Input]
    preferred: str = ""
    """The value of `--prefer` that repeats this choice; empty if there is only one history."""
    left_out: tuple[str, ...] = ()
    """A sentence for each input of another history."""
    notes: tuple[str, ...] = ()
    highest_revision: int = 0
    """The highest revision of the other histories, which clients may have seen."""

    @classmethod
    def of(cls, history: History) -> Choice:
        newest = history.newest.source.label
        left_out = tuple(
            f"{describe_input(other)} was left out, because it is not known to be an earlier state of {newest}. "
            "The result lacks any writes that only it has."
            for other in history.left_out
        )
        notes = []
        if history.assumed:
            labels = ", ".join(older.source.label for older in history.assumed)
            notes.append(
                f"These are taken to be older than {newest}, but are not known to share its history: {labels}."
            )
        highest = max((other.highest_revision for other in history.left_out), default=0)
        return cls(history.inputs, newest if left_out else "", left_out, tuple(notes), highest)


def choose_history(inputs: Sequence[Input], preferred: str, command_for: Callable[[str], str] | None) -> Choice:
    """Return the only history, or that of the preferred input. Raises SnapshotError.

    Args:
        command_for: Returns the command that prefers an input, for the refusal. Without it, nothing is refused: the
            members' own history is kept if there is one, and otherwise every input is.
    """
    if len(inputs) == 1:
        return Choice(inputs)
    with ExitStack() as files:
        for given in inputs:  # also after an error, which a changing file explains better
            files.callback(given.require_unchanged)
        histories = Histories([inspect_input(given, files) for given in inputs])
        history = histories.select(preferred)
        if history is None and command_for:
            raise _ask(histories, command_for)
        history = history or histories.own
        if history:
            return Choice.of(history)
        return Choice(inputs, notes=(SEVERAL_HISTORIES,))


def describe_input(inspection: Inspection) -> str:
    details: list[str] = [inspection.source.kind]
    if inspection.revision:
        details.append(f"revision {inspection.revision}")
    if inspection.database.damage:
        details.append("no intact database")
    if inspection.unapplied_writes:
        details.append(f"{plural(inspection.unapplied_writes, 'write', grouped=True)} only in its WAL")
    return f"{inspection.source.label} ({', '.join(details)})"


def _ask(histories: Histories, command_for: Callable[[str], str]) -> SnapshotError:
    summary = [SEVERAL_HISTORIES]
    remedy = ["Choose the history to keep. `--prefer` can also name an earlier snapshot."]
    for number, history in enumerate(histories.choices, 1):
        summary.append(f"  {number}. {describe_input(history.newest)}")
        summary += [f"     with {describe_input(older)}" for older in history.kept if older is not history.newest]
        if history.has_database:
            remedy.append(f"  {command_for(history.newest.source.label)}")
        else:
            summary.append("     Its WAL continues none of these databases.")
    return SnapshotError(Problem("histories-differ", "", "\n".join(summary), "\n".join(remedy)), offers_command=True)
