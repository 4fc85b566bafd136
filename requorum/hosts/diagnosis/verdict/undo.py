"""Prefer the settings with which the members last served to a forced start, and to any loss.

Invariant: an undo is advised only if the ordinary rules, given those settings, would start a majority with its data.
"""

from collections.abc import Callable
from dataclasses import replace

from requorum.common.consent import LossKind
from requorum.common.problems import Problem
from requorum.common.wording import RERUN, lines
from requorum.etcd.api.responses import Api
from requorum.etcd.config.values import PEER_URLS
from requorum.hosts.diagnosis.advice import advise_edit, advise_stop
from requorum.hosts.diagnosis.drift import is_edited_by_recovery
from requorum.hosts.diagnosis.hazards.misplaced_data import is_empty_host
from requorum.hosts.diagnosis.keep_stopped import emptied_voter_problems
from requorum.hosts.diagnosis.unreachable import Survey
from requorum.hosts.diagnosis.verdict.members import Surveyed
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.state.drift import Drift
from requorum.run.verdict import Verdict

_PEER_SETTINGS = (PEER_URLS, "listen-peer-urls")


def prefer_undo(
    diagnosis: HostDiagnosis, surveyed: Surveyed, diagnose: Callable[[Survey], HostDiagnosis]
) -> HostDiagnosis:
    """Return a refusal that asks for an undo if that would end the outage; otherwise the diagnosis itself."""
    reached = surveyed.reached
    if diagnosis.verdict is Verdict.RESTARTABLE and diagnosis.acts:
        return diagnosis  # A majority starts as it is.
    if any(facts.api.is_healthy or is_edited_by_recovery(facts) for facts in reached):
        return diagnosis  # There is a quorum, or a recovery has begun with the present settings.
    if surveyed.inventory.consent.allows(LossKind.INTACT_MAJORITY):
        return diagnosis  # The operator has chosen a forced start.
    changed = [facts for facts in reached if _choose_undo(facts)]
    if not changed:
        return diagnosis

    undone = diagnose({**surveyed.survey, **{facts.name: _assume_undone(facts) for facts in changed}})
    # A decision about some other host can follow, but no obstacle may be left.
    if undone.verdict is not Verdict.RESTARTABLE or not all(problem.decisions for problem in undone.problems):
        return diagnosis
    emptied = [facts for facts in reached if is_empty_host(facts) and facts not in changed]
    problems = [*emptied_voter_problems(emptied), *map(_ask_for_undo, changed)]
    proof = ("With the settings with which they last served, the members that have their data are a majority.",)
    return HostDiagnosis(Verdict.RESTARTABLE, proof, down=True).refused(problems)


def _choose_undo(facts: HostFacts) -> dict[str, str | None]:
    """Return the earlier values of the settings that have cut a member off from its data, or from its peers."""
    if any(process.only_open for process in facts.processes):
        return {}  # The running process has the data, and other rules protect it.
    undo = facts.drift.undo
    if facts.unused_data:
        return {} if facts.unused_data.empty else facts.drift.undo_of_directories
    if is_empty_host(facts):
        return {}  # No setting brings its data back.
    if facts.move and facts.move.old:
        return {}  # The host has lost its earlier address.
    if "advertise-client-urls" in undo:
        return {}  # Clients may already use the new URLs, so the run completes that change.
    return {name: undo[name] for name in _PEER_SETTINGS if name in undo}


def _assume_undone(facts: HostFacts) -> HostFacts:
    """Return the facts of a member that is stopped, and has its earlier settings again."""
    machine = facts.machine
    if facts.processes:
        machine = replace(machine, ports=frozenset(), listeners=())
    if facts.unused_data:
        machine = replace(machine, data_has_wal=True, nearby_data=())
        facts = replace(facts, data=facts.unused_data, nearby_data=(), left_behind=(), db_only_revision=0)
        conf = facts.conf.assuming(facts.drift.undo_of_directories)
    else:
        conf = facts.conf.assuming(_choose_undo(facts))
    return replace(
        facts,
        conf=conf,
        machine=machine,
        api=Api(None, None, linear=False, error="etcd is not running"),
        processes=(),
        activity=None,
        running=None,
        ending=None,
        links=(),
        move=None,
        drift=Drift(),
    )


def _ask_for_undo(facts: HostFacts) -> Problem:
    undo = _choose_undo(facts)
    names = " and ".join(map(facts.conf.spell, undo))
    edit = advise_edit(facts, undo)
    if facts.unused_data:
        if facts.processes and facts.has_data:  # A member on its old WAL must not meet one on a new WAL.
            stop = advise_stop(facts)
            edit = lines(stop, "Do that on all these hosts first.", advise_edit(replace(facts, processes=()), undo))
        earlier = facts.conf.assuming(undo)
        summary = f"etcd has not found its data since {names} changed. Its WAL is still in {earlier.wal_dir}."
        later = "To move the files later, do so on one member at a time, while that is stopped."
        return Problem("misplaced-data", facts.name, summary, lines("Undo that change.", edit, later, RERUN))
    summary = f"Its peers have not found it since {names} changed. The member list still has the earlier URL."
    later = "To change a peer URL later, do so on one member at a time, after `etcdctl member update`."
    return Problem("peer-url-mismatch", facts.name, summary, lines("Undo that change.", edit, later, RERUN))
