"""Decide when a recovery turns into a salvage, and word the advice to replay a WAL.

Invariant: a salvage begins without `--survivor` or another request only if no member can start from its own files,
and there is no sign that intact data is merely unmounted or misplaced.
"""

from collections.abc import Sequence

from requorum.common import invocation
from requorum.common.consent import LossKind
from requorum.common.wording import command, lines
from requorum.etcd.snapshot import LATEST
from requorum.hosts.diagnosis.assessment import excess
from requorum.hosts.diagnosis.hazards.misplaced_data import is_empty_host
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.diagnosis.wording import salvage_command
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.marker import RESTORED_PATH
from requorum.hosts.procedures.restore.remedies import with_remedy
from requorum.inventory import Inventory

ONCE_RESOLVED = "Once the other problems are resolved, a recovery salvages what the damaged files contain."
ALREADY_RESCUED = (
    "The cluster already comes from a rescue, so it is not rebuilt again. "
    f"If it has lost keys since then, remove {RESTORED_PATH} on every host and run the same command again."
)
_NO_USABLE_DATA = "no-usable-data"


def has_member_files(facts: HostFacts) -> bool:
    """Return whether a host has a WAL or a database that may contain writes, even if it is damaged."""
    return not is_empty_host(facts) or bool(facts.db_only_revision)


def needs_salvage(diagnosis: HostDiagnosis, reached: Sequence[HostFacts]) -> bool:
    """Return whether no member can start, although some still have files."""
    lacks_usable_data = any(problem.code == _NO_USABLE_DATA for problem in diagnosis.problems)
    return lacks_usable_data and any(map(has_member_files, reached))


def is_chosen(diagnosis: HostDiagnosis, inventory: Inventory) -> bool:
    """Return whether the operator has named data that can be neither started nor forced.

    Unless it has writes that the other members lack, they must also accept the loss.
    """
    if any(member.is_chosen for member in diagnosis.excess):
        return True
    is_asked = any(problem.code in ("no-eligible-survivor", "member-list-unknown") for problem in diagnosis.problems)
    return is_asked and inventory.consent.allows(LossKind.SALVAGE_INSTEAD_OF_FORCE)


def find_left_out(diagnosis: HostDiagnosis, reached: Sequence[HostFacts]) -> tuple[str, ...]:
    """Return the hosts whose files a salvage must not use: they have another history, or have continued without a member."""
    left_out = list(diagnosis.other_cluster)
    for facts in reached:
        if facts.name not in left_out and any(
            excess.has_continued_without(facts, holder.facts) for holder in diagnosis.excess
        ):
            left_out.append(facts.name)
    return tuple(left_out)


def may_have_data_elsewhere(inventory: Inventory, reached: Sequence[HostFacts]) -> bool:
    """Return whether mounting a disk or putting a directory back may make a salvage unnecessary."""
    for facts in reached:
        if inventory.consent.gives_up_unreadable(facts.name):
            continue
        machine = facts.machine
        if machine.data_hidden:
            return True
        if is_empty_host(facts) and (machine.nearby_data or machine.nearby_search_timed_out):
            return True
    return False


def describe_offer(*, is_automatic: bool) -> str:
    if not is_automatic:
        return lines("If there is no intact data to mount or put back, salvage what is left:", salvage_command())
    how = "A recovery salvages what the members' files and the backups contain. It shows any loss before it asks:"
    return lines(how, command(invocation.command("recovery")))


def with_offer(diagnosis: HostDiagnosis, offer: str) -> HostDiagnosis:
    """Return a diagnosis that `needs_salvage`, with the offer of a salvage in front of the other choices."""
    old = next(problem for problem in diagnosis.problems if problem.code == _NO_USABLE_DATA)
    return with_remedy(diagnosis, old, offer, "Instead of a salvage, `--restore` takes a snapshot.")


def describe_repeat(rebuilt_at: int, revision: int) -> str:
    """Return why a repeated request changes nothing, given the cluster's revision after the rebuild and now."""
    text = "The cluster was already rebuilt with these options, so it is not rebuilt again."
    if revision <= rebuilt_at:
        return text
    return (
        f"{text} It has since gone from revision {rebuilt_at} to {revision}, and those writes are not undone. "
        "To undo them, give `--to-revision` together with `--restore` and a different snapshot. "
        "For a deletion, `requorum history` prints the command."
    )


def describe_later_writes(wal: str) -> str:
    return lines(
        f"{wal} has later writes. To keep them, run this instead:",
        command(invocation.command("recovery", to_revision=LATEST)),
    )
