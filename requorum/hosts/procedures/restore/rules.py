"""Decide whether a snapshot may be restored, and on which hosts.

Invariant: a restore begins only if every host was read or is declared lost, and no host has data that the snapshot may
lack, unless the operator accepts that loss. Once begun, it continues only with the same snapshot, token and members.

Readable data counts as contained in the snapshot only if both have one history, and neither its database nor its WAL goes
beyond the snapshot's revision, users, roles or leases. Damaged data is no loss, except for a database that can still be
read.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import PurePosixPath

from requorum.common import invocation
from requorum.common.consent import LossKind, flags_for
from requorum.common.decisions import Decisions
from requorum.common.no_auth import check_auth_kept
from requorum.common.problems import Evidence, Problem
from requorum.common.rescued import AUTH_UNKNOWN
from requorum.common.wording import RERUN, Routine, as_sentence, command, lines, rerun_with
from requorum.etcd.api.responses import Member
from requorum.etcd.restore import Restore, RestoredMember
from requorum.etcd.snapshot import RESCUE, Snapshot, upload_path
from requorum.etcd.storage.data_dir import DataDir
from requorum.hosts.diagnosis.hazards.misplaced_data import describe_extra_writes, undecided_hosts
from requorum.hosts.diagnosis.hazards.retired_hosts import list_leftovers, list_newer_copies
from requorum.hosts.diagnosis.lineage import host_of
from requorum.hosts.diagnosis.preflight.start_failures import describe_unusable_data, lacks_usable_data
from requorum.hosts.diagnosis.restores import RestoredCluster, RestorePlan, find_restored_cluster, find_resumable
from requorum.hosts.diagnosis.unreachable import Survey, is_declared_lost, unreachable_member_problem
from requorum.hosts.diagnosis.verdict import rules
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.diagnosis.verdict.members import Hosts, classify, may_join
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis, in_order
from requorum.hosts.diagnosis.wording import acceptance, names_of
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.marker import RESTORED_PATH
from requorum.hosts.facts.member_process import process_with_detached_files
from requorum.hosts.facts.without_member import describe_lost
from requorum.inventory import Inventory
from requorum.run.loss import SINCE_SNAPSHOT, Loss, describe_v2_keys
from requorum.run.unknown import UnreachableHost
from requorum.run.verdict import Verdict


def diagnose_restore(inventory: Inventory, survey: Survey, snapshot: Snapshot) -> HostDiagnosis:
    """Begin, resume or refuse a restore. A serving cluster that already comes from the snapshot gets an ordinary verdict."""
    hosts = classify(inventory, survey)
    if unfinished := find_resumable(hosts.reached):
        return _resume(hosts, unfinished, snapshot)
    present = find_restored_cluster(hosts.reached)
    if present is not None and present.restore.snapshot == snapshot.sha256 and not snapshot.replayed:
        return _repeat(hosts, present)
    return _begin(hosts, snapshot)


def refusal(*problems: Problem, proof: tuple[str, ...] = ()) -> HostDiagnosis:
    return HostDiagnosis(Verdict.UNPROVEN, proof, may_continue=False).refused(problems)


def check_before_replay(hosts: Hosts) -> list[Problem]:
    """Return what refuses a new cluster whatever it would start from, so that no WAL has to be read."""
    return rules.first_objection((*_BEFORE_RESTORE, _member_in_damaged_data_without_host), hosts)


def _begin(hosts: Hosts, snapshot: Snapshot) -> HostDiagnosis:
    inventory = hosts.inventory
    if problems := rules.first_objection(_BEFORE_RESTORE, hosts):
        return refusal(*problems)
    chosen = _choose_hosts(hosts, snapshot)
    names = tuple(facts.name for facts in chosen)
    restore = Restore(
        snapshot=snapshot.sha256,
        source=snapshot.label,
        members=tuple(RestoredMember(f.name, f.conf.name, tuple(f.conf.peer_urls)) for f in chosen),
        revision=snapshot.revision,
        absent=tuple(name for name in inventory.host_names if name not in names),
        replayed=snapshot.replayed,
    )
    # Certificates are issued after the pattern of this host's, so it should have some.
    coordinator = min(chosen, key=lambda f: bool(f.certificates.problems(f.conf, f.machine.time))).name
    proof = tuple(Routine(f"{name}: {_describe_host(facts)}") for name, facts in hosts.survey.items())
    if not snapshot.replayed:
        proof = (Routine(f"The snapshot {snapshot.label} is at revision {snapshot.revision}."), *proof)
    diagnosis = _weigh_losses(_roles(hosts, restore, names, coordinator, proof), hosts, hosts.reached, snapshot)
    if problems := _check_authentication(hosts, snapshot):
        return refusal(*diagnosis.problems, *problems, proof=proof)
    return diagnosis


def _check_authentication(hosts: Hosts, snapshot: Snapshot) -> list[Problem]:
    consent = hosts.inventory.consent
    rescued = snapshot.replayed.rescued if snapshot.replayed else None
    if rescued and rescued.auth == "unknown" and (accept := consent.ask_for([LossKind.AUTHENTICATION])):
        remedy = f"To accept that, {rerun_with(accept)}. If you used authentication, set it up again afterwards."
        return [Problem("rescue-auth-unknown", "", AUTH_UNKNOWN, remedy, accept)]
    return check_auth_kept(
        consent,
        is_enabled=snapshot.auth_enabled,
        was_enabled=snapshot.has_later_auth or any(map(_has_authentication, hosts.reached)),
        has_credentials=hosts.inventory.etcd.auth is not None,
    )


def _has_authentication(facts: HostFacts) -> bool:
    """Return whether any data that was read on a host has authentication enabled."""
    if facts.keyless and facts.keyless.is_auth_enabled:
        return True
    for data in (facts.on_disk, *(copy.data for copy in facts.nearby_data)):
        if data and data.db and (data.db.auth_enabled or data.may_switch_auth):
            return True
    return False


def _resume(hosts: Hosts, cluster: RestoredCluster, snapshot: Snapshot) -> HostDiagnosis:
    marker, restore, members, proof = cluster.marker, cluster.restore, cluster.members, (cluster.describe(),)
    if snapshot.sha256 != restore.snapshot:
        return refusal(cluster.refuse_other(snapshot), proof=proof)
    if cluster.needs_recovery:
        return _repeat(hosts, cluster)
    if problems := _missing_hosts(hosts, cluster) or rules.first_objection(_BEFORE_RESTORE, hosts):
        return refusal(*problems, proof=proof)
    diagnosis = _roles(hosts, restore, members, marker.survivor if marker.survivor in members else members[0], proof)
    if cluster.has_started:  # Its members must not be fenced again.
        others = tuple(name for name in diagnosis.others if name not in members)
        return replace(diagnosis, others=others, possible_loss=_usual_loss(hosts, snapshot))
    # The old cluster may have continued, or a host may have come back, since the first run.
    with_old_data = [facts for facts in hosts.reached if facts.cluster_id != restore.cluster_id]
    return _weigh_losses(diagnosis, hosts, with_old_data, snapshot)


def _roles(
    hosts: Hosts, restore: Restore, members: Sequence[str], coordinator: str, proof: tuple[str, ...]
) -> HostDiagnosis:
    """Return a diagnosis in which all members start from the snapshot at once, and no host joins."""
    return HostDiagnosis(
        verdict=Verdict.RESTORE,
        proof=proof,
        survivor=coordinator,
        members=in_order(hosts.inventory, members),
        others=in_order(hosts.inventory, {facts.name for facts in hosts.reached}),
        missing=tuple(name for name in hosts.inventory.host_names if name not in members),
        down=not hosts.healthy,
        plans=(RestorePlan(restore),),
    )


def _repeat(hosts: Hosts, cluster: RestoredCluster) -> HostDiagnosis:
    """The cluster comes from this very snapshot. `accept_loss` does not count: it may be left over from that restore."""
    marker = cluster.marker
    done = f"The cluster was already restored from this snapshot, by recovery {marker.recovery} of {marker.operator}."
    again = (
        f"To discard it and restore the snapshot again, remove {RESTORED_PATH} on every host and add `--accept-loss`."
    )
    if cluster.is_serving:
        diagnosis = diagnose(hosts.inventory, hosts.survey)
        diagnosis = replace(diagnosis, proof=(done, again, *diagnosis.proof))
        return diagnosis.with_plan(RestorePlan(is_already_restored=True))
    remedy = lines(
        "Recover that cluster instead, to keep what was written since:",
        command(invocation.command("recovery", restore="")),
        again,
    )
    summary = f"{done} It has no quorum now, but its data is still on {names_of(cluster.hosts)}."
    return refusal(Problem("restore-already-done", "", summary, remedy))


def _choose_hosts(hosts: Hosts, snapshot: Snapshot) -> list[HostFacts]:
    """Return the hosts that start from the snapshot. As in any recovery, `survivor` is a member whatever `rejoin` says."""
    inventory, reached = hosts.inventory, hosts.reached
    allowed = [f for f in reached if may_join(inventory, f.name) or f.name == inventory.etcd.survivor]
    if allowed:
        return allowed
    # If only lost hosts are left, `check_lost_stay_stopped` refuses this choice.
    return [min(reached, key=lambda f: (inventory.consent.keeps_stopped(f.name), f.name != snapshot.origin_host))]


def _weigh_losses(
    roles: HostDiagnosis, hosts: Hosts, holders: Sequence[HostFacts], snapshot: Snapshot
) -> HostDiagnosis:
    """Add what would be lost on `holders`, and refuse unless the operator accepts it."""
    inventory = hosts.inventory
    is_given_up = inventory.consent.gives_up_unreadable
    losses_by_host = {f.name: describe_losses(f, snapshot, is_declared_lost=is_given_up(f.name)) for f in holders}
    for retired in list_leftovers(hosts.survey, snapshot.revision):
        losses_by_host[retired.name] = [
            describe_extra_writes(copy) for copy in list_newer_copies(retired, hosts.survey)
        ]
    hosts_by_loss: dict[str, list[str]] = {}
    for name, texts in losses_by_host.items():
        for text in texts:
            hosts_by_loss.setdefault(text, []).append(name)
    losses = [f"{', '.join(names)}: {text}" for text, names in hosts_by_loss.items()]
    in_replay = snapshot.replayed.losses if snapshot.replayed else ()
    is_accepted = inventory.consent.allows(LossKind.REBUILD)
    if not losses and (not in_replay or is_accepted):
        return replace(roles, possible_loss=_usual_loss(hosts, snapshot))
    losing = [facts for facts in holders if losses_by_host[facts.name]]
    replaces_cluster = not snapshot.replayed and any(_is_other_cluster(facts, snapshot) for facts in losing)
    if is_accepted:
        # The loss has no revisions: it is compared with what the operator confirmed, and clients may still be writing.
        names = ", ".join(name for name, texts in losses_by_host.items() if texts)
        accepted = (
            f"Writes that exist only on {names} are lost too, as {acceptance(inventory)} allows. "
            "The present data is moved aside."
        )
        later = lines(*in_replay) or f"Any write after revision {snapshot.revision} is lost."
        known = lines(later if snapshot.replayed else SINCE_SNAPSHOT, accepted)
        loss = Loss(known, extent="unknown" if snapshot.replayed else "since-snapshot")
        # A higher revision does not make the loss certain, because a bump and Requorum's test keys raise it too.
        is_unrelated = replaces_cluster and any(facts.matches_snapshot is False for facts in losing)
        loss = replace(loss, replaces_cluster=replaces_cluster, has_lost_writes=is_unrelated)
        loss = loss.with_v2(_describe_v2_loss(hosts, snapshot), snapshot.v2_keys)
        return replace(roles, proof=(*roles.proof, *losses), possible_loss=loss)
    if snapshot.replayed:
        return refusal(_replay_loss_problem(snapshot, [*in_replay, *losses]), proof=roles.proof)
    is_healthy = any(facts.api.is_healthy and losses_by_host[facts.name] for facts in holders)
    headline = "The cluster has quorum." if is_healthy else "Some hosts have data that the snapshot may lack."
    effect = f"lose every write after revision {snapshot.revision}"
    if replaces_cluster:
        effect = "replace all of the cluster's keys with those of the snapshot"
    summary = lines(f"{headline} A restore would {effect}.", *losses)
    accept = flags_for(LossKind.REBUILD)
    is_begun = roles.restore is not None and bool(roles.restore.token)
    remedy = lines(
        "To keep that data, abort the restore:" if is_begun else "To keep that data, run without --restore:",
        command(invocation.command("abort" if is_begun else "recovery", restore="")),
    )
    # Hidden data may be intact.
    is_hidden = any(facts.machine.data_hidden and losses_by_host[facts.name] for facts in holders)
    recommended = Decisions() if is_hidden else accept
    problem = Problem("restore-would-lose-data", "", summary, remedy, recommended, Evidence.OPERATOR_REQUEST)
    problem = problem.offering(accept, f"To give it up, {rerun_with(accept)}. The data is then moved aside.")
    return refusal(problem, proof=roles.proof)


def _is_other_cluster(facts: HostFacts, snapshot: Snapshot) -> bool:
    """Return whether a host's data is known not to continue the snapshot, so that their revisions say nothing."""
    if facts.matches_snapshot is not None:
        return not facts.matches_snapshot
    status = facts.api.status
    if facts.api.is_healthy and status and status.revision < snapshot.revision:
        return True
    listed = facts.api.members.members if facts.api.members else ()
    member_ids = {member.id for member in (*listed, *(facts.data.members if facts.data else ()))}
    return bool(member_ids and snapshot.member_ids) and member_ids.isdisjoint(snapshot.member_ids)


def _usual_loss(hosts: Hosts, snapshot: Snapshot) -> Loss:
    """Return the loss if no host has data beyond the snapshot."""
    if snapshot.replayed is None:
        loss = Loss(SINCE_SNAPSHOT, extent="since-snapshot")
    elif snapshot.replayed.losses:
        loss = Loss(lines(*snapshot.replayed.losses))
    else:
        loss = Loss(why_none="The result has every write that the members' files record.", is_salvaged=True)
    return loss.with_v2(_describe_v2_loss(hosts, snapshot), snapshot.v2_keys)


def _describe_v2_loss(hosts: Hosts, snapshot: Snapshot) -> str:
    """Return which v2 data is lost; empty if there is known to be none."""
    if snapshot.v2_keys:
        return describe_v2_keys(snapshot.v2_keys)
    reason = "because a snapshot contains only v3 data"
    if hosts.inventory.nodes:
        return f"Flannel's network configuration and leases are lost if they are in the v2 store, {reason}."
    # A replay is made from the members' files, so the survey has seen any v2 data that they have.
    may_be_in_source = snapshot.v2_keys is None and not snapshot.replayed
    if may_be_in_source or any(facts.has_v2_data for facts in hosts.reached):
        return f"Any v2 keys are lost, {reason}."
    return ""


def _replay_loss_problem(snapshot: Snapshot, losses: Sequence[str]) -> Problem:
    accept = flags_for(LossKind.REBUILD)
    headline = (
        f"The cluster can be rebuilt at revision {snapshot.revision} from {snapshot.label}, but that may lose data."
    )
    rescued = snapshot.replayed.rescued if snapshot.replayed else None
    summary = lines(headline, *(rescued.describe() if rescued else ()), *losses)
    remedy = f"To accept that, {rerun_with(accept)}. The present data is moved aside and kept."
    if snapshot.replayed and not snapshot.replayed.to_revision:
        better = "If you have newer data elsewhere, put those files back, or restore the cluster from a snapshot."
        remedy = lines(remedy, better)
    if snapshot.replayed and snapshot.replayed.to_revision == RESCUE:
        remedy = lines(
            remedy, "While etcd runs, each write may overwrite lost keys. Stop it if you need time to decide."
        )
    is_requested = snapshot.replayed and snapshot.replayed.to_revision
    evidence = Evidence.OPERATOR_REQUEST if is_requested else Evidence.DAMAGED_DATA
    return Problem(
        "replay-would-lose-data", "", summary, lines(remedy, snapshot.alternative), accept, evidence=evidence
    )


def _describe_host(facts: HostFacts | UnreachableHost) -> str:
    if isinstance(facts, UnreachableHost):
        return f"{describe_lost(facts)} A later run takes it in."
    if facts.api.is_healthy:
        return "It is serving a cluster that was never written to." if is_never_written(facts) else "It is serving."
    if facts.data is None or lacks_usable_data(facts) or facts.data.is_damaged:
        return f"{as_sentence(describe_unusable_data(facts))} {facts.unit.state_sentence}"
    return f"Its data is intact, at revision {facts.data.revision}. {facts.unit.state_sentence}"


def other_request_problem(cluster: RestoredCluster) -> Problem:
    restore = cluster.restore
    summary = (
        f"The restore of {restore.source} at revision {restore.revision} is unfinished. "
        "It was begun with another choice of `--restore`, `--to-revision` or `--rescue`."
    )
    return Problem("restore-other-snapshot", "", summary, cluster.advise_finishing())


def missing_result_problem(cluster: RestoredCluster, backup_directory: PurePosixPath) -> Problem:
    path = upload_path(backup_directory, cluster.restore.snapshot)
    summary = f"The restore of {cluster.restore.source} is unfinished, but no reached host has an intact {path}."
    remedy = f"Check that the disk is mounted, and that `backup.directory` is as it was in the first run. {RERUN}"
    if not cluster.has_started:
        remedy = lines(remedy, "If the file is gone, abort and then begin again:", command(invocation.command("abort")))
    return Problem("restore-unfinished", "", summary, remedy)


def _missing_hosts(hosts: Hosts, cluster: RestoredCluster) -> list[Problem]:
    """Refuse to start a cluster without one of the members that the first run has fixed."""
    reached = {facts.name for facts in hosts.reached}
    lost = Decisions(lost=tuple(name for name in cluster.restore.hosts if name in hosts.survey.keys() - reached))
    summary = "It is a member of the unfinished restore, but was not reached."
    remedy = f"Bring the host up, under this name in the inventory. {RERUN}"
    undo = lines(
        "If it will not come back, undo the restore, and then restore again without it:",
        command(invocation.command("abort", adding=lost)),
    )
    return [
        Problem("restore-host-missing", name, summary, remedy, evidence=Evidence.UNREACHABLE_HOST).offering(lost, undo)
        for name in cluster.restore.hosts
        if name not in reached and not cluster.has_started
    ]


def _host_may_be_running(hosts: Hosts) -> list[Problem]:
    """Refuse while a host is neither inspected nor declared lost. It may have newer data, or be serving."""
    return undecided_hosts(hosts.inventory, hosts.survey)


def _member_without_host(hosts: Hosts) -> list[Problem]:
    """Refuse while the old cluster has a member that was started, and that could not be fenced."""
    serving = [f.api.members.members for f in hosts.healthy if f.api.members is not None]
    return _without_host(next(iter(serving or [candidate.members for candidate in hosts.candidates]), ()), hosts)


def _member_in_damaged_data_without_host(hosts: Hosts) -> list[Problem]:
    """Refuse likewise if only damaged data lists the members. Those outside the inventory may still be serving."""
    damaged = [facts.data for facts in hosts.current if facts.data and facts.data.members]
    if hosts.healthy or hosts.candidates or not damaged:
        return []
    newest = max(damaged, key=lambda data: data.last_committed)
    # Without the database, only the WAL shows which members have started.
    started = [m for m in newest.members if m.client_urls or m.id in newest.announced]
    return _without_host(
        [Member(m.id, m.name, m.peer_urls, m.client_urls or m.peer_urls, m.is_learner) for m in started], hosts
    )


def _without_host(listed: Sequence[Member], hosts: Hosts) -> list[Problem]:
    return [
        unreachable_member_problem(member, "", hosts.survey)
        for member in listed
        if member.client_urls
        and not host_of(member, hosts.inventory, hosts.survey)
        and not is_declared_lost("", hosts.inventory, hosts.survey, member)
    ]


_BEFORE_RESTORE: Sequence[rules.Rule[Hosts]] = (
    rules.no_host_reached,
    rules.runtime_conflict,
    rules.unsupported_host,
    rules.data_not_read,
    _host_may_be_running,
    _member_without_host,
)
"""The first objection refuses a restore, whatever `accept_loss` says."""


def describe_losses(facts: HostFacts, snapshot: Snapshot, *, is_declared_lost: bool) -> list[str]:
    """Return a sentence for each thing on a host that may be missing from the snapshot.

    Declaring a reachable host lost gives up only what cannot be read, as it does for a forced start.
    """
    if facts.api.is_healthy:
        is_bare = facts.live_data is not None and facts.live_data.is_bare_control_plane
        return [] if is_bare or is_never_written(facts) else [_describe_healthy(facts, snapshot)]
    losses = [*_in_member_data(facts, snapshot), *_elsewhere(facts, snapshot)]
    return losses if is_declared_lost else [*losses, *_unread(facts)]


def is_never_written(facts: HostFacts) -> bool:
    """Return whether a healthy member's cluster is empty. Only its WAL shows whether there were v2 writes."""
    if facts.api.status is None or facts.api.status.revision > 1:
        return False
    data = facts.live_data
    return data.unwritten if data is not None and not data.error else not facts.v2.served


def _describe_healthy(facts: HostFacts, snapshot: Snapshot) -> str:
    revision = facts.api.status.revision if facts.api.status is not None else 0
    if revision > snapshot.revision and not _is_other_cluster(facts, snapshot):
        return f"It is healthy at revision {revision}, {_ahead(revision, snapshot)}."
    return f"It is healthy at revision {revision}, and may accept writes at any moment."


def _in_member_data(facts: HostFacts, snapshot: Snapshot) -> Iterator[str]:
    data = facts.data
    if process_with_detached_files(facts) is not None and not (data and data.unwritten):
        yield "etcd is running on files that were deleted or moved. They cannot be compared, and stopping etcd may destroy them."
    if data is not None and data.busy:
        yield "etcd keeps writing to its database, so it cannot be compared with the snapshot."
    elif data is not None and not data.error and (excess := _excess(data, snapshot, facts.matches_snapshot)):
        yield f"Its data {excess}."
    elif data is not None and not data.error and (lacking := facts.beyond_snapshot.get("")):
        yield f"Its data has {lacking} that the snapshot may lack."
    if facts.has_v2_data:
        is_damaged = data is not None and data.is_damaged
        yield f"It has v2 data, which no snapshot contains.{'' if is_damaged else ' An ordinary recovery keeps it.'}"


def _elsewhere(facts: HostFacts, snapshot: Snapshot) -> Iterator[str]:
    """Yield what was read beyond the snapshot, in files on which the member cannot start."""
    data = facts.data
    revision = facts.db_only_revision or ((data.revision or 0) if data is not None and data.error else 0)
    if revision > snapshot.revision:
        advice = "" if snapshot.replayed else " A recovery without `--restore` can salvage it."
        yield f"Its database has no usable WAL, but is at revision {revision}, {_ahead(revision, snapshot)}.{advice}"
    elif revision and (lacking := facts.beyond_snapshot.get("")):
        yield f"Its database has no usable WAL, but has {lacking} that the snapshot may lack."
    for copy in facts.nearby_data:
        if copy.data.unread:
            continue
        if excess := _excess(copy.data, snapshot, None):
            yield f"The data in {copy.folder} {excess}."
        elif lacking := facts.beyond_snapshot.get(copy.folder):
            yield f"The data in {copy.folder} has {lacking} that the snapshot may lack."


def _unread(facts: HostFacts) -> Iterator[str]:
    """Yield the places that may have newer data, and could not be read."""
    machine = facts.machine
    if machine.data_hidden:
        yield f"Its data cannot be compared with the snapshot. {as_sentence(machine.data_hidden)}"
    for copy in facts.nearby_data:
        if copy.data.unread:
            yield f"The data in {copy.folder} could not be read from the host."
    if machine.nearby_search_timed_out and not facts.has_data:
        yield "The search around its data directory did not finish, so its data may have been moved there."


def _excess(data: DataDir, snapshot: Snapshot, matches: bool | None) -> str:
    """Return how data goes beyond the snapshot, as a predicate; empty if it does not.

    `matches` is `HostFacts.matches_snapshot`. Without it, a common member counts as a common history.
    """
    if data.db is None or data.unwritten or data.is_bare_control_plane:
        return ""
    revision = data.db.revision
    if revision > snapshot.revision and matches is False:
        return f"is at revision {revision} of another history, so it cannot be compared"
    if revision > snapshot.revision:
        return f"is at revision {revision}, {_ahead(revision, snapshot)}"
    if data.error or data.log is None:
        return ""
    if replayed := snapshot.replayed:  # The file has the members and the index of the sandbox.
        snapshot = replace(snapshot, member_ids=frozenset(replayed.member_ids), consistent_index=replayed.last_index)
    elif revision <= 1:
        return "was written to, but not through the v3 API. No snapshot contains v2 data; an ordinary recovery keeps it"
    if not (snapshot.member_ids & {member.id for member in data.members} if matches is None else matches):
        return f"is at revision {revision}, but is not known to share a history with the snapshot, so it cannot be compared"
    last = data.log.last_index
    writes = last - (data.consistent_index or 0) if data.unapplied_writes is None else data.unapplied_writes
    if revision + writes > snapshot.revision and last > snapshot.consistent_index:
        return f"is at revision {revision}, but its WAL may have later writes, up to revision {revision + writes}"
    return ""


def _ahead(revision: int, snapshot: Snapshot) -> str:
    return f"which is {revision - snapshot.revision} ahead of the {'result' if snapshot.replayed else 'snapshot'}"
