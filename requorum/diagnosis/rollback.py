"""What an unfinished recovery has done, from the marks that it left, and whether it can be undone. Pure.

What cannot be undone is a change of the member list: the forced start, or, with a quorum, a removal or an addition.
Until then everything else can; afterwards the recovery can only be finished.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

from requorum.audit.records import FINISH
from requorum.diagnosis.endpoints import host_addresses
from requorum.diagnosis.hazards.blockers import duplicate_machines, find_blockers
from requorum.diagnosis.hazards.misplaced_data import is_empty_host
from requorum.diagnosis.keep_stopped import keep_stopped_command, stays_stopped
from requorum.diagnosis.lineage import own_id, removed_by
from requorum.diagnosis.runtime import duplicate_manifests, needs_restart_on_abort
from requorum.diagnosis.unreachable import login_advice
from requorum.facts.client_host import AnyFacts, ClientHostFacts
from requorum.facts.host import HostFacts, UnreachableHost
from requorum.facts.marker import PATH, WRITE_AGAIN, Marker, id_of, line_of, urls_of
from requorum.facts.runtime import ASIDE, PARKED
from requorum.inventory import Inventory
from requorum.parsing.urls import host_of
from requorum.platforms.flannel import facts as flannel_facts
from requorum.platforms.openshift.facts import COMPONENTS

NOBODY: Mapping[str, ClientHostFacts | UnreachableHost] = {}

_STARTED = "etcd is started"
_NOT_STARTED = "etcd is not started: its data was gone when it was found"


@dataclass(frozen=True)
class RollbackPlan:
    """What is to be undone: `hosts` bear a mark, in the inventory's order; `words` say what is undone on each.

    `problems` are why it cannot be, with `advice`; `left` is what stays as it is. `lifts`: something was done to a host, and
    not only its mark goes. `restarts`: masters and flanneld may be, where their files are put back.
    """

    recovery: str = ""
    survivor: str = ""
    operator: str = ""
    hosts: tuple[str, ...] = ()
    words: tuple[str, ...] = ()
    problems: tuple[str, ...] = ()
    advice: tuple[str, ...] = ()
    left: tuple[str, ...] = ()
    lifts: bool = False
    restarts: bool = False

    @property
    def acts(self) -> bool:
        """There is something to undo, and it can be undone."""
        return bool(self.hosts) and not self.problems

    @property
    def missing_marker_advice(self) -> str:
        """What to do where the survivor bears no mark, and is not as it was found."""
        return _without_mark(self.survivor, self.recovery)


def member_lines(facts: HostFacts) -> tuple[str, ...]:
    """The member list as a host has it, a line for each member; empty where it is not known.

    From a quorum's answer, else from the disk with every change that the log holds, committed or not: a forced start
    writes the removals down before anybody commits them.
    """
    if facts.api.is_healthy and facts.api.members is not None:
        return tuple(sorted(line_of(m.id, m.peer_urls, learner=m.is_learner) for m in facts.api.members.members))
    data = facts.data
    if data is None or data.error or data.log is None:
        return ()
    return tuple(sorted(line_of(m.id, m.peer_urls, learner=m.is_learner) for m in data.members_to_be))


def plan_rollback(
    inventory: Inventory,
    survey: Mapping[str, HostFacts | UnreachableHost],
    beside: Mapping[str, ClientHostFacts | UnreachableHost] = NOBODY,
) -> RollbackPlan:
    """What is to be undone on the hosts of a survey, and on those beside the cluster, which bear no mark."""
    reached = [facts for facts in survey.values() if isinstance(facts, HostFacts)]
    marks = {facts.name: facts.marker for facts in reached if facts.marker}
    silent = [facts for facts in survey.values() if isinstance(facts, UnreachableHost)]
    # Without the reason: it is another at each look (no answer, no route), and this is what is agreed to.
    left = [f"{s.name} is silent, and was not looked at" for s in silent]
    left += [words for f in reached for words in (*_stays_fenced(f), *_stays_forced(f))]
    unseen, reach = _unseen(silent, inventory)
    if not marks:
        return RollbackPlan(problems=tuple(unseen), advice=tuple(reach), left=tuple(left))
    apart = [facts for facts in beside.values() if isinstance(facts, ClientHostFacts)]
    # One that forces restarts nothing before it has, and without a quorum an API that is restarted does not come back.
    restarts = not any(mark.forces for mark in marks.values()) and any(facts.api.is_healthy for facts in reached)
    left += [] if restarts else _stay_running([*(facts for facts in reached if facts.marker), *apart])
    problems, advice = find_blockers(reached, inventory)
    for problem, next_ in (
        duplicate_manifests(reached),
        _would_found(reached),
        duplicate_machines(apart, reached, inventory.all_names),
    ):
        problems += problem
        advice += next_
    for found in sorted({replace(mark, found=None) for mark in marks.values()}, key=lambda m: m.recovery):
        for problem, next_ in (
            _passed(found, survey),
            _unsigned(found, survey),
            _unlisted(found, inventory, survey),
        ):
            problems += problem
            advice += next_
    problems += unseen
    advice += reach
    for one in (facts for facts in beside.values() if isinstance(facts, UnreachableHost)):
        problems.append(f"{one.name} is silent ({one.reason}): this recovery may have edited what names members there")
        advice.append(
            f"bring up {one.name}, and abort again; or, if it will not come back, remove it from the inventory: it is "
            "left as it is"
        )
    for facts in reached:
        problem, next_ = _unknown(facts)
        problems += problem
        advice += next_
    newest = max(marks.values(), key=lambda m: m.recovery)
    return RollbackPlan(
        recovery=newest.recovery,
        survivor=newest.survivor,
        operator=newest.operator,
        hosts=tuple(name for name in inventory.host_names if name in marks),
        words=(
            *(f"{f.name}: {'; '.join(rollback_actions(f)) or 'only the mark goes'}" for f in reached if f.marker),
            *(f"{f.name}: {'; '.join(words)}" for f in beside.values() if (words := _of_clients(f))),
        ),
        problems=tuple(problems),
        advice=tuple(dict.fromkeys(advice)),
        left=tuple(left),
        lifts=bool(left_to_undo(newest, survey)),
        restarts=restarts,
    )


def _would_found(reached: Sequence[HostFacts]) -> tuple[list[str], list[str]]:
    """Hosts without data that nobody has fenced: they found a cluster while a survivor's pod gets its probe back."""
    survivors = [facts.name for facts in reached if needs_restart_on_abort(facts)]
    gone = [f for f in reached if is_empty_host(f) or (f.machine.data_hidden and not f.api.is_healthy)]
    free = [facts for facts in gone if survivors and facts.name not in survivors and not stays_stopped(facts)]
    problems = [
        f"{facts.name} has no data, and its etcd is not kept down: it would found a new cluster while etcd on "
        f"{', '.join(survivors)} restarts for its liveness probe"
        for facts in free
    ]
    return problems, [f"{facts.name}: {keep_stopped_command(facts)}; then abort again" for facts in free]


def _unseen(silent: Sequence[UnreachableHost], inventory: Inventory) -> tuple[list[str], list[str]]:
    """The hosts that nobody has given up, and that were not looked at: also where no other bears a mark."""
    problems, advice = [], []
    for one in silent:
        if one.alive or not inventory.host(one.name).lost:
            problems.append(
                f"{one.name} is silent ({one.reason}): it may bear the mark of a recovery, and be fenced by it"
            )
            advice.append(
                f"{one.name} {one.answers} and lets nobody in: {login_advice(one)}; and abort again"
                if one.alive
                else f"bring up {one.name}, and abort again; or, if it will not come back, write `lost: true` for it under "
                "etcd.hosts: it is left as it is, and can be undone with --abort when it is back"
            )
    return problems, advice


def _stay_running(reached: Sequence[AnyFacts]) -> list[str]:
    """The masters and flannelds that a recovery may have restarted after its edit, where they are not restarted again."""
    return [
        f"{facts.name}: flanneld is not restarted, and may run with other endpoints than its configuration names then: once "
        f"etcd has a quorum, {flannel_facts.BY_HAND}, on that host"
        for facts in reached
        if facts.flannel
        and facts.flannel.found
        and facts.flannel.is_to_run
        and (facts.flannel.began or not facts.flannel.pending_restarts)
    ] + [
        f"{facts.name}: its API and controllers are not restarted, and may run with other members than master-config.yaml "
        f"names then: once etcd has a quorum, {facts.master.restart_command('api')} there, then "
        f"{facts.master.restart_command('controllers')}"
        for facts in reached
        if facts.master and facts.master.found and (facts.master.began or facts.master.pending_restarts != COMPONENTS)
    ]


def _stays_fenced(facts: HostFacts) -> list[str]:
    """A fence that is none of this recovery's own, or that it raised at first contact, on an old peer; or was left by one."""
    found = facts.marker.found if facts.marker else None
    if found and found.fenced and not (facts.unit.fenced or facts.fence_lifted):
        return [
            f"{facts.name}: the fence that was found there stays lifted: etcd ran beside it, or its member answers by now, "
            "and would not start the next time"
        ]
    if not (facts.unit.fenced or facts.fence_lifted) or (facts.marker and not (found and found.fenced)):
        return []
    why = "its member was removed, or is not to rejoin"
    return [
        f"{facts.name} stays fenced: {why if facts.marker else f'it bears no mark, since {why}'}; do not start etcd there, "
        "the same command without --abort says what is to be done"
    ]


def _stays_forced(facts: HostFacts) -> list[str]:
    """An earlier recovery's force: an abort goes back to what this recovery found, which was there after it."""
    earlier = facts.forced_by
    if earlier is not None and facts.marker is not None and earlier.recovery == facts.marker.recovery:
        earlier = earlier.earlier
    if earlier is None:
        return []
    return [
        f"{facts.name} was forced by recovery {earlier.recovery}, before: that is not undone, and the members that it "
        "removed are none any more"
    ]


def rollback_actions(facts: HostFacts) -> list[str]:
    """What is undone on a host that bears a mark, in this order."""
    found, recovery = (facts.marker.found, facts.marker.recovery) if facts.marker else (None, "")
    if found is None:
        return []
    words = []
    if facts.enabled_since:
        words.append(f"{facts.unit.runtime.unit} is disabled again, as it was found")
    if facts.unit.forced:
        words.append("the force is taken off the start path")
    if facts.conf.sha256 != found.conf:
        words.append("etcd.conf is put back")
    if facts.unit.probe_removed:
        words.append("the liveness probe returns into the manifest")
    words += _of_clients(facts)
    if facts.issuing.there:
        words.append(
            "certificates that were made for it go, and those in whose place they came return; the CA's database "
            "keeps what it has issued"
        )
    if facts.moved_aside:
        words.append("its data is moved back" if found.data else "what was moved aside is moved back")
        if facts.has_data:
            words[-1] += f", and what a join has left there into openshift-backup-requorum-{recovery}-after"
    if facts.fence_lifted:
        words.append("the fence that was found is raised again")
    if facts.unit.fenced and not found.fenced:
        words.append("the fence is lifted")
    if found.runs and not facts.processes:
        words.append(_STARTED if found.starts else _NOT_STARTED)
    return words


def left_to_undo(mark: Marker, survey: Mapping[str, HostFacts | UnreachableHost]) -> list[str]:
    """The hosts that bear the mark of this recovery, and on which it has done something that was not undone.

    That etcd is down is not enough: a pod without a quorum is between two starts for minutes, whatever was done.
    """
    bearing = [
        f for f in survey.values() if isinstance(f, HostFacts) and f.marker and f.marker.recovery == mark.recovery
    ]
    return [facts.name for facts in bearing if set(rollback_actions(facts)) - {_STARTED, _NOT_STARTED}]


def is_marker_lost(mark: Marker, survey: Mapping[str, HostFacts | UnreachableHost]) -> bool:
    """The survivor is down, bears no mark, and must have borne this one: what was found there nobody knows.

    It is signed before any host is changed, and an abort strikes the marks when nothing else is left: without one it may be
    where a run was cut off in either. A host that was silent at an abort may come back later with its own; the survivor is
    as it was found then, and where it runs, a fence may be lifted.
    """
    survivor = survey.get(mark.survivor)
    if not isinstance(survivor, HostFacts) or survivor.marker is not None or survivor.processes:
        return False
    return bool(left_to_undo(mark, survey))


def _unsigned(mark: Marker, survey: Mapping[str, HostFacts | UnreachableHost]) -> tuple[list[str], list[str]]:
    """That the survivor cannot be put back as it was found, and what to do; empty where its mark is there, or not needed."""
    if not is_marker_lost(mark, survey):
        return [], []
    others = ", ".join(left_to_undo(mark, survey))
    return [
        f"{mark.survivor} is the survivor of recovery {mark.recovery}, and bears no mark of it ({PATH} is gone there), and no "
        f"etcd runs: how it was found is not known, and without it {others} must not start (an emptied host would found a "
        "cluster of its own)"
    ], [_without_mark(mark.survivor, mark.recovery)]


def _without_mark(survivor: str, recovery: str) -> str:
    return f"{FINISH}; or, for {PATH} on {survivor}, {WRITE_AGAIN} ({recovery}, step 20), and abort again"


def _of_clients(facts: AnyFacts | UnreachableHost) -> list[str]:
    if isinstance(facts, UnreachableHost):
        return []
    words = []
    if facts.master and facts.master.found and facts.master.found.text != facts.master.config.text:
        words.append("master-config.yaml is put back")
    if facts.flannel and facts.flannel.found and facts.flannel.found.text != facts.flannel.config.text:
        words.append("Flannel's configuration is put back")
    return words


def _passed(mark: Marker, survey: Mapping[str, HostFacts | UnreachableHost]) -> tuple[list[str], list[str]]:
    """Why the point of no return is behind this recovery, or may be, and what to do; empty where it is not."""
    survivor = survey.get(mark.survivor)
    if not isinstance(survivor, HostFacts):
        why = f"is silent ({survivor.reason})" if survivor else "is not in the inventory"
        said = f"the survivor {mark.survivor} {why}: whether it was forced is not known"
        return [said], [f"bring up {mark.survivor}, and abort again"]
    if survivor.forced:
        return [f"etcd on {mark.survivor} forces a new cluster at this moment (step 42)"], [FINISH]
    reached = [f for f in survey.values() if isinstance(f, HostFacts)]
    if heirs := ", ".join(removed_by(survivor, reached)):  # started again, the others could be the old quorum beside it
        return [
            f"the point of no return has passed: {heirs} has removed the member of {mark.survivor} for good, as a start that is "
            "forced by hand does, and may have taken writes since"
        ], [FINISH]
    answering = [f for f in reached if f.api.is_healthy]
    speaker = survivor if survivor.api.is_healthy or not answering else answering[0]
    now = member_lines(speaker)
    if not now or not mark.members:
        why = speaker.data.error if speaker.data and speaker.data.error else "it gives none"
        what = f"the member list of {speaker.name} ({why})" if not now else "the member list that the recovery found"
        said = f"{what} is not known, nor then whether the point of no return has passed"
        return [said], ["mend what keeps it from being read, and abort again; or " + FINISH]
    before = _without_rejected(mark, speaker)
    gone = [line for line in before if line not in now]
    new = [line for line in now if line not in before]
    if not (gone or new):
        return [], []
    told = [f"{what}: {', '.join(lines)}" for what, lines in (("no longer in it", gone), ("new in it", new)) if lines]
    return (
        [
            f"the point of no return has passed: the member list on {speaker.name} is not the one that recovery "
            f"{mark.recovery} found ({'; '.join(told)}); no abort brings that back"
        ],
        [FINISH],
    )


def _without_rejected(mark: Marker, speaker: HostFacts) -> tuple[str, ...]:
    """The member list that the recovery found; an earlier version wrote down what etcd had rejected, too."""
    rejected: frozenset[int] = frozenset() if speaker.data is None else speaker.data.rejected
    return tuple(line for line in mark.members if id_of(line) not in rejected)


def _unlisted(
    mark: Marker, inventory: Inventory, survey: Mapping[str, HostFacts | UnreachableHost]
) -> tuple[list[str], list[str]]:
    """Members that the recovery found, and whose hosts the inventory does not have (any more); empty where there are none.

    A mark does not say which hosts were fenced. A host that never was in the inventory was not; it is named too, since
    that cannot be told from here, and `lost: true` lets the abort pass.
    """
    known = host_addresses(inventory, survey)
    here = {own_id(facts) for facts in survey.values() if isinstance(facts, HostFacts)}
    problems, advice = [], []
    for line in mark.members:
        number, urls = id_of(line), urls_of(line)
        if number in here or any(host_of(url) in known for url in urls):
            continue
        problems.append(
            f"no host of the inventory has the member {number:x} ({', '.join(urls)}) that recovery {mark.recovery} found: it "
            "may be fenced by this recovery"
        )
        advice.append(
            f"put the host of {', '.join(urls)} back under etcd.hosts in the inventory (with `lost: true` if it will not "
            "come back), and abort again"
        )
    return problems, advice


def _unknown(facts: HostFacts) -> tuple[list[str], list[str]]:
    """What on a marked host would have to be guessed, and what to do; empty where nothing would."""
    if facts.marker is None:
        return [], []
    found = facts.marker.found
    if found is None:
        why = "it is of an older version, or came after one that was lost"
        said = f"the mark on {facts.name} does not say what was found there: {why}"
        return [said], [f"{FINISH}; or undo by hand, with the backups of recovery {facts.marker.recovery}"]
    parked = facts.unit.fenced or facts.moved_aside
    if ASIDE in facts.unit.runtime.further and parked and not (found.fenced or found.starts):
        said = (
            f"{facts.name}: the manifest of a pod that is not to run again would be moved to {ASIDE}, and one is there"
        )
        return [said], [f"{facts.name}: compare it with {PARKED}, mv {ASIDE} /root/, and abort again"]
    if facts.unit.masked and found.starts and not facts.processes:
        return [f"etcd is masked on {facts.name}, and not by Requorum"], [
            f"systemctl unmask {facts.unit.runtime.short} there, and abort again"
        ]
    return [], []
