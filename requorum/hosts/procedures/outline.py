"""The main actions of a recovery, a repair or a restore on hosts, and how far earlier runs have come."""

from collections.abc import Iterator, Sequence

from requorum.hosts.recovery.roles import Role
from requorum.hosts.recovery.run import Run
from requorum.hosts.survey.describe import is_past_no_return
from requorum.run.verdict import Verdict


def list_actions(run: Run) -> Iterator[str]:
    """Yield what the steps that all procedures share will do. A repair adds an item of its own."""
    diagnosis = run.current_diagnosis
    if diagnosis.rollback or diagnosis.verdict is Verdict.UNDELETE:
        return
    restored = diagnosis.members if diagnosis.verdict is Verdict.RESTORE else ()
    to_fence = [name for name in diagnosis.others if name not in restored and not run.is_fenced(name)]
    fence = f", and keep etcd stopped on {_list(to_fence)} for now" if to_fence else ""
    if fence or run.recovery == run.name:  # Otherwise an earlier run has made the backup.
        yield f"Take a backup{fence}."
    if restored:
        yield f"Stop etcd on {_list(restored)}, and move any old data aside."
        yield "Start a new cluster from the snapshot."
    if diagnosis.verdict is Verdict.LOST:
        yield f"Force a new cluster from the data of {diagnosis.survivor}."
    if diagnosis.to_start:
        yield f"Start etcd on {_list(diagnosis.to_start)}, with the data that is there."
    if removed := [member.name or member.hex_id for member in diagnosis.removals if member not in diagnosis.unstarted]:
        yield f"Remove {_list(removed)} from the member list."
    if joining := run.hosts(Role.NEW_MEMBERS):
        order = ", one at a time" if len(joining) > 1 else ""
        yield f"Add {_list(joining)} to the cluster{order}. Any old data there is moved aside."
    if recorded := find_needless_records(run):
        yield f"Remove the record of the forced start from {_list(recorded)}, because no host is missing any more."


def find_needless_records(run: Run) -> list[str]:
    """Return the hosts on which a finished recovery has left a record for a host that has since left the inventory."""
    diagnosis = run.current_diagnosis
    if diagnosis.verdict is not Verdict.UNFINISHED or diagnosis.missing or diagnosis.joiners:
        return []
    return [name for name, facts in run.reached.items() if facts.has_removable_force_marker and not facts.marker]


def describe_progress(run: Run) -> str:
    """Return what the hosts show of the earlier runs."""
    survivor = run.reached.get(run.current_diagnosis.survivor)
    if is_past_no_return(survivor, list(run.reached.values())):
        return "It has passed its point of no return."
    if fenced := [name for name in run.reached if run.is_fenced(name)]:
        return f"It has stopped etcd on {_list(fenced)}."
    return ""


def _list(names: Sequence[str]) -> str:
    *others, last = names
    return f"{', '.join(others)} and {last}" if others else last
