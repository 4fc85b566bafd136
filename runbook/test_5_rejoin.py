"""Stage 5 · Add the members back (38.1.4), one at a time."""

from __future__ import annotations

from functools import partial

from requorum import operations
from requorum.audit.records import WRITABLE
from requorum.diagnosis.capacity import seconds_to_load
from requorum.diagnosis.preflight import LEAVE_OUT
from requorum.engine.ca import Authority
from requorum.engine.cluster import Cluster, EtcdMember
from requorum.engine.join import Learner
from requorum.engine.join_rollback import dropped_voter, require_no_other_voters
from requorum.plugin import ACTS, Executor, action, eventually, note, postcondition, precondition, step

MEND = f"mend what is named on the host (docs/recover.md, section 5, says how), {LEAVE_OUT}; then run the same command again"


@step(50, "Move the old data aside", on="newcomers", when=ACTS, parallel=True)
def test_move_data_aside(etcd: EtcdMember, cluster: Cluster) -> None:
    """38.1.4 says `rm -Rf /var/lib/etcd/*`; nothing is deleted here."""
    with precondition("no etcd runs here", after=30):
        assert etcd.is_fenced()
    with action("move the contents of the data directory aside") as executor:
        executor.apply(operations.etcd.move_data_aside(etcd.surveyed, cluster.recovery))
    with postcondition("the data directory holds nothing that etcd would read"):
        assert etcd.left_in_data_directory() == []


@step(51, "Join the cluster", on="joiners", when=ACTS)
def test_join(etcd: EtcdMember, cluster: Cluster, authority: Authority) -> None:
    """38.1.4: one host at a time, as a learner first: a joiner that does not start cannot take the quorum away.

    From the first promotion until the third voter, losing either voter stops all writes: the way back stays armed.
    Before etcd 3.4.14 there are no learners that a later force gets along with: there the host is added as a voter, and only
    when all else is ready for its start; so it is where one member is older than that.
    """
    survivor, learner = cluster.survivor, Learner(cluster, etcd)
    members = [cluster.member(name).surveyed for name in cluster.diagnosis.members]
    with precondition("the survivor runs", after=44):
        assert survivor.processes
    with precondition("this host still could be a member", after=39):
        problems = authority.problems_now(etcd)
        assert not problems, "\n".join(problems)
    with precondition("the survivor takes this host's certificate for a peer's", after=44, otherwise=MEND):
        refused = authority.check_accepted_by(etcd, survivor)
        assert not refused, refused
    with action(
        "add the member, write its etcd.conf, lift its fence, start it, and promote it once it is proven",
        otherwise=MEND,
        way_back=partial(go_back, etcd, cluster),
    ) as executor:
        if etcd.surveyed.machine.kept_log:  # of an earlier run's survivor; a newcomer's log has gone aside (50)
            executor.apply(operations.etcd.restore_wal_for_rejoin(etcd.read_facts("machine")))
        executor.apply(operations.membership.add_learner(survivor.surveyed, etcd.surveyed, members))
        executor.apply(operations.etcd.clear_leftover_force(etcd.surveyed))
        listed = survivor.read_facts("members")
        executor.apply(operations.etcd.list_members_for_joiner(etcd.read_facts("conf"), listed))
        executor.apply(operations.fence.unfence_host(etcd.surveyed))
        executor.apply(operations.membership.add_voter(survivor.surveyed, etcd.surveyed, members))
        executor.apply(
            operations.marker.remove_force_marker(etcd.surveyed, listed)
        )  # its data is given up: no abort needs it
        executor.apply(operations.etcd.start_joiner(etcd.surveyed, survivor.surveyed))
        # Not every unit is said to run only once it serves.
        within = 30 + seconds_to_load(survivor.surveyed)
        assert eventually(learner.lacks, within=within) == ""
        executor.apply(operations.membership.promote(survivor.surveyed, etcd.surveyed, members))
    with postcondition("it answers a linearizable read", otherwise=MEND):
        assert eventually(etcd.is_healthy, within=60) == True  # noqa: E712 (read again until it is)
    with postcondition("it is in the survivor's cluster, and holds the survivor's data", otherwise=MEND):
        assert eventually(lambda: cluster.differing([survivor.name, etcd.name]), within=60) == []


@step(58, "Forget how the certificates were made", on="issued", when=ACTS)
def test_forget_issuing(etcd: EtcdMember) -> None:
    """The requests, and the second copy of the keys; certificates that were replaced stay aside."""
    with action("remove the folder") as executor:
        executor.apply(operations.certificates.remove_requests(etcd.surveyed))
    with postcondition("it is not there"):
        assert not etcd.read_facts("issuing").issuing.there


def go_back(etcd: EtcdMember, cluster: Cluster, executor: Executor) -> str:
    """The way back from a join that failed: the cluster takes writes, and the joiner is out, its data kept."""
    survivor = cluster.survivor
    if eventually(survivor.is_healthy, within=30) == True:  # noqa: E712 (read again until it does)
        added = operations.membership.remove_joiner(survivor.read_facts("members"), survivor.surveyed, etcd.surveyed)
        if not executor.attempt(added) or not executor.attempt(added):  # once more, if the line has dropped
            return taken_out(etcd, cluster, executor)
        # A voter that dies soon after each start, and is started again: the quorum comes and goes with it, and etcd refuses.
        executor.attempt(operations.fence.fence_host(etcd.surveyed))
        if eventually(survivor.is_healthy, within=15) == True:  # noqa: E712 (read again until it does)
            executor.apply(added)
            return taken_out(etcd, cluster, executor)
    return force_again(etcd, cluster, executor)


def taken_out(etcd: EtcdMember, cluster: Cluster, executor: Executor) -> str:
    """What the join had added is removed by its ID, with a quorum. A member that voted before this run stays one."""
    survivor = cluster.survivor
    writes = eventually(survivor.writes, within=30) == survivor.surveyed.machine.hostname
    assert writes, f"{survivor.name} takes no writes"
    if cluster.lists(etcd):
        return f"{etcd.name} stays a member, as it was before this run; {survivor.name} takes writes"
    unfenced = executor.attempt(operations.fence.fence_host(etcd.surveyed))
    return f"{etcd.name} is no member any more, {kept(unfenced)}; {survivor.name} takes writes"


def force_again(etcd: EtcdMember, cluster: Cluster, executor: Executor) -> str:
    """Two voters, and one does not answer: no write is possible. The survivor is forced once more, and only once.

    Nothing is lost: what two of two voters acknowledged is in the log of each.
    """
    survivor, (dropped, voter) = cluster.survivor, dropped_voter(cluster)
    executor.apply(operations.marker.mark_join_rollback(survivor.surveyed, cluster.marker, dropped))
    unfenced = executor.attempt(operations.fence.fence_host(voter.surveyed))
    executor.attempt(operations.fence.fence_host(etcd.surveyed))
    executor.apply(operations.etcd.stop(survivor.surveyed))
    require_no_other_voters(survivor, survivor.data, dropped)  # once more, now that nobody writes to its log
    executor.apply(operations.backup.back_up_data(survivor.surveyed, cluster.backup.before_join_rollback))
    data, place = survivor.data, cluster.backup.before_join_rollback
    proof = cluster.expected_state(data)
    executor.apply(operations.etcd.commit_wal(survivor.surveyed, data, place, whole=cluster.keeps_tail, proof=proof))
    assert cluster.survivor_refusal() == "", cluster.survivor_refusal()
    executor.apply(operations.etcd.force_new_cluster(survivor.read_facts("unit"), seconds_to_load(survivor.surveyed)))
    alone = eventually(survivor.voter_names, within=60) == [survivor.surveyed.conf.name]
    assert alone, f"the survivor is not the only voting member: {survivor.voter_names()}"
    executor.apply(operations.membership.remove_all_but_itself(survivor.read_facts("api")))
    executor.apply(
        operations.etcd.restart_without_force(survivor.read_facts("process"), seconds_to_load(survivor.surveyed))
    )
    writes = eventually(survivor.writes, within=30) == survivor.surveyed.machine.hostname
    assert writes, f"{survivor.name} takes no writes"
    note(WRITABLE)
    return f"{survivor.name} was forced once more and takes writes; {voter.name} was dropped, {kept(unfenced)}"


def kept(unfenced: str) -> str:
    """What became of a host that was taken out, in words."""
    if unfenced:
        return f"and could not be fenced ({unfenced}): the same command does so first; its data is kept"
    return "and is fenced; its data is kept"
