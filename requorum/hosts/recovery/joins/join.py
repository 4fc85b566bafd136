"""Checks before a learner is promoted, a member is restarted, or a failed join is rolled back.

A voter that does not respond can stop all writes.
"""

import json
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import partial

from requorum.audit.journal.file import JournalError
from requorum.common import progress
from requorum.common.problems import Problem
from requorum.common.shell import sh
from requorum.common.threads import map_concurrently, read_each
from requorum.common.wording import lines
from requorum.etcd.alarms import find_full_members
from requorum.etcd.api.responses import LEARNER_REFUSAL, Member
from requorum.etcd.storage.data_dir import DataDir
from requorum.etcd.storage.membership import voters_of
from requorum.hosts.diagnosis.advice import advise_edit
from requorum.hosts.diagnosis.lineage import host_of
from requorum.hosts.diagnosis.preflight.capacity import LARGE_BYTES, database_bytes, seconds_to_load
from requorum.hosts.facts import marker
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.shell import CTL
from requorum.hosts.recovery.fixtures.cluster import Cluster, EtcdMember
from requorum.hosts.recovery.roles import Role
from requorum.hosts.recovery.run import Run
from requorum.hosts.survey.histories import have_common_record
from requorum.remote import Remote, RemoteError, UnexpectedOutputError, harmless
from requorum.run.verdict import Verdict


class Learner:
    """A host that was added as a learner and has started.

    It is ready for promotion if it responds under the learner's ID, has no alarm, has reached a revision that the survivor
    has just written, and has as many keys. etcd itself only checks that the learner's WAL has caught up. It does not notice
    writes that are in the survivor's database but missing from a truncated WAL (etcd issue 14009).

    The one exception is a NOSPACE alarm that the learner itself has raised. Ending it takes a defragmentation, which etcd
    allows only after the promotion. Nothing can be written under that alarm, so the survivor's current revision is used.

    The learner is queried on its own host, because its advertised client URL may be firewalled or point to localhost.
    It accepts no login with a password. If a query needs one, its database is compared with the survivor's instead.
    """

    def __init__(self, cluster: Cluster, etcd: EtcdMember) -> None:
        self._cluster = cluster
        self._etcd = etcd
        self._has_other_data = False
        self._revision = 0
        """The survivor's revision after a test write, which the learner has to reach; 0 before that write."""
        self._index = 0
        """The survivor's Raft index after that write; 0 until it is needed."""

    def check_ready(self) -> list[Problem]:
        """Return why the learner must not be promoted yet. Empty also if it is a voter already, and under `--plan`."""
        reason = self._obstacle() if self._cluster.run.mode == "recovery" else ""
        if not reason:
            return []
        if self._has_other_data:
            survivor = self._cluster.survivor
            summary = f"{reason} The survivor's database probably has writes that its WAL lacks."
            return [Problem("learner-not-ready", survivor.name, summary, _advise_raft_snapshot(survivor))]
        return [Problem("learner-not-ready", self._etcd.name, reason, self._etcd.log_advice)]

    def find_promoter(self) -> HostFacts:
        """Return the host through which to promote: the leader's under authentication, and otherwise the survivor.

        A follower may forward the request without its login. `--plan` cannot know the leader, and names the survivor.
        """
        run = self._cluster.run
        survivor = self._cluster.survivor
        if run.mode != "recovery" or not run.auth_enabled:
            return survivor.surveyed
        leader = survivor.status.leader
        urls = {url for member in survivor.members.members if member.id == leader for url in member.peer_urls}
        return next((facts for facts in run.reached.values() if urls & set(facts.conf.peer_urls)), survivor.surveyed)

    def _obstacle(self) -> str:
        self._has_other_data = False
        survivor = self._cluster.survivor
        conf = self._etcd.surveyed.conf
        listed = survivor.members.of(conf.peer_urls)
        if listed is None:
            return f"No member has the peer URL {', '.join(conf.peer_urls)}."
        if not listed.is_learner:
            return ""
        if not self._revision:
            self._write_unless_full(listed.id)
            self._revision = survivor.revision()
            self._index = 0
        revision = self._revision  # A failed count resets it.
        try:
            return self._obstacle_in_responses(listed.id)
        except UnexpectedOutputError as error:
            if LEARNER_REFUSAL not in error.found:
                raise
        remotes = self._cluster.run.remotes
        own = remotes[self._etcd.name], conf.snap_dir
        other = remotes[survivor.name], survivor.surveyed.conf.snap_dir
        # Under constant writes a database cannot be read. The members' hashes are still compared after the promotion.
        if have_common_record(own, revision, other) is False:
            return f"The learner's database lacks the survivor's newest record up to revision {revision}."
        return ""

    def _write_unless_full(self, learner_id: int) -> None:
        survivor = self._cluster.survivor
        try:
            survivor.write_test_key()
        except UnexpectedOutputError:
            if find_full_members(survivor.status.errors) != {learner_id}:
                raise

    def _obstacle_in_responses(self, learner_id: int) -> str:
        survivor = self._cluster.survivor
        status = self._etcd.status
        if status.member_id != learner_id:
            return f"Member {status.member_id:x} responds on this host, instead of the learner {learner_id:x}."
        alarms = [error for error in status.errors if find_full_members((error,)) != {learner_id}]
        if alarms:
            return f"The learner has an alarm: {', '.join(alarms)}."
        if status.revision < self._revision:
            # If the learner has already applied the test write, its lower revision means that it lacks other writes.
            self._index = self._index or survivor.status.raft_index
            self._has_other_data = status.applied_index >= self._index
            return f"The learner is at revision {status.revision}. The survivor is at {self._revision}."
        count, expected = map_concurrently(partial(self._count_keys, self._revision), (self._etcd, survivor))
        if count != expected:
            self._has_other_data = True
            return f"The learner has {count} keys at revision {self._revision}. The survivor has {expected}."
        return ""

    def _count_keys(self, revision: int, etcd: EtcdMember) -> int:
        """Count a member's keys at the test revision, with a serializable read: a learner refuses linearizable ones."""
        seconds = 20 + seconds_to_load(self._cluster.survivor.surveyed)
        count = f"get '' --prefix --keys-only --limit=1 --consistency=s --rev={revision} -w json"
        script = f"{CTL}PATIENCE={seconds}s ctl {count}"
        result = self._cluster.run.remotes[etcd.name].run(script, seconds=seconds + 10)
        try:
            return int(json.loads(result.stdout).get("count", 0))  # not limited by --limit; omitted if it is 0
        except ValueError, AttributeError:
            if LEARNER_REFUSAL not in result.stderr:
                self._revision = 0  # it may have been compacted, so the next check writes again and uses a new revision
            output = result.stderr.strip() or result.stdout[:200]
            raise UnexpectedOutputError(
                etcd.name, expected="a count of keys", found=output, advice=etcd.log_advice
            ) from None


def _advise_raft_snapshot(survivor: EtcdMember) -> str:
    """Return how to make the survivor send its database to new members, instead of its WAL.

    The first restart saves a Raft snapshot. The second drops the earlier entries, which etcd keeps in memory until then.
    """
    edit = advise_edit(survivor.read_facts("process"), {"snapshot-count": "1"})
    return lines(edit, "Once it serves, undo that edit and restart etcd again. New members then receive its database.")


def is_restarted_later(cluster: Cluster, survivor: HostFacts) -> bool:
    """Return whether a later step replaces the forced process. `survivor` has the current unit and processes.

    A resumed run restarts a single voter at once, because it cannot always tell which timers the process has.
    """
    if not survivor.forced:
        return False
    if cluster.diagnosis.verdict is Verdict.LOST and cluster.run.hosts(Role.BUMPED):
        return True
    return bool(cluster.run.hosts(Role.RESTARTED_LAST)) and survivor.advisor.can_lead_joins_while_forced(survivor)


def unhealthy_peers(cluster: Cluster, etcd: EtcdMember) -> list[str]:
    """Return the other members that are unhealthy now. Restarting `etcd` while there are any may lose quorum."""
    others = [name for name in cluster.run.hosts(Role.FINAL_MEMBERS) if name != etcd.name]
    health = read_each(others, lambda name: cluster.member(name).is_healthy())
    return [name for name in others if not health[name]]


def read_catch_up(run: Run, etcd: EtcdMember) -> tuple[int, ...]:
    """Return the numbers that grow while a member catches up: the MiB in its snap directory, and its revision.

    The revision is left out if etcd does not respond, and both are if the host does not.
    """
    script = harmless(
        sh(t"""#: measure how far the member has caught up
{CTL:raw}du -sm {etcd.surveyed.conf.snap_dir}/ | cut -f 1
[[ ! $(PATIENCE=1s ctl endpoint status -w json) =~ '"revision":'([0-9]+) ]] || echo "${{BASH_REMATCH[1]}}"
""")
    )
    try:
        return tuple(map(int, run.remotes[etcd.name].run(script, seconds=15).stdout.split()))
    except RemoteError, ValueError:
        return ()


POLL_SECONDS = 2.0


@contextmanager
def showing_catch_up(cluster: Cluster, joiner: EtcdMember) -> Iterator[None]:
    """Report the growth of the joiner's database while it starts and catches up inside this block."""
    total = database_bytes(cluster.survivor.surveyed)
    if cluster.run.mode != "recovery" or total < LARGE_BYTES:
        yield
        return
    with showing_growth(cluster.run.remotes[joiner.name], joiner.surveyed.conf.snap_dir, total):
        yield


@contextmanager
def showing_growth(remote: Remote, snap_dir: str, total: int) -> Iterator[None]:
    """Poll the size of the largest file in `snap_dir`: etcd receives a snapshot under one name, and renames it twice."""
    script = harmless(
        sh(t"""#: measure the database that is being received
find -H {snap_dir} -maxdepth 1 -type f -printf '%s\\n' 2>/dev/null | sort -n | tail -n 1""")
    )
    finished = threading.Event()

    def poll(task: progress.Task) -> None:
        while not finished.wait(POLL_SECONDS):
            with suppress(RemoteError, JournalError, ValueError):  # the step itself reports what is wrong
                task.update(min(total, int(remote.run(script, seconds=10).stdout)))

    with progress.task("Receive the database", remote.name, total) as task:
        thread = threading.Thread(target=poll, args=(task,), name="requorum-catch-up", daemon=True)
        thread.start()
        try:
            yield
        finally:
            finished.set()
        thread.join()  # not after a failure or an interrupt, when the host may be unreachable


# Rolling back a failed join that has cost the cluster its quorum


def dropped_voter(cluster: Cluster) -> tuple[Member, EtcdMember]:
    """Return the voter that a second forced start would drop, and its host.

    With exactly two voters, every acknowledged write is in the WAL of both, so dropping one of them loses nothing.

    Raises UnexpectedOutputError unless all of the following is true:

    - This has not been done before in this recovery.
    - A recovery has forced the survivor, or this run's survey found it as the only voter (it was forced manually, or the
      cluster never had more members).
    - There are exactly two voters, and the other one is unhealthy.
    """
    survivor = cluster.survivor
    force_marker = survivor.forced_by
    recovery_marker = survivor.marker
    voters = _voters(survivor)
    others = [m for m in voters if not set(m.peer_urls) & set(survivor.surveyed.conf.peer_urls)]
    if force_marker is None and not _was_only_voter(survivor):
        raise _refusal(survivor, f"no record of a forced start in {marker.FORCED_PATH}")
    if recovery_marker is None:
        raise _refusal(survivor, "no recovery marker")
    if recovery_marker.way_back:
        raise _refusal(survivor, "a record that this recovery has already forced it a second time")
    if len(voters) != 2 or len(others) != 1:
        raise _refusal(survivor, f"{len(voters)} voters: {', '.join(m.name or m.hex_id for m in voters)}")
    require_no_other_voters(survivor, survivor.data, others[0])
    host = host_of(others[0], cluster.run.inventory, cluster.run.survey)
    if host not in cluster.run.reached:
        raise _refusal(survivor, f"a voter whose host is unreachable: {others[0].name or others[0].hex_id}")
    if _has_quorum(cluster.member(host)):
        raise _refusal(survivor, f"that {host} is healthy")
    return others[0], cluster.member(host)


def more_voters(data: DataDir, dropped: Member) -> list[str]:
    """Return any further voters in the survivor's WAL, whether or not it has applied those entries.

    Together with the dropped voter they could form a quorum that the survivor cannot see. The result is also empty if the
    WAL is unreadable, which can happen while etcd writes to it.
    """
    if data.error or data.log is None:
        return []
    voters = (m for m in voters_of(data.eventual_members) if m.id not in (data.node_id, dropped.id))
    return sorted(m.name or f"{m.id:x}" for m in voters)


def require_no_other_voters(survivor: EtcdMember, data: DataDir, dropped: Member) -> None:
    """Raise UnexpectedOutputError if `more_voters` finds any."""
    if more := more_voters(data, dropped):
        raise _refusal(survivor, f"two voters in its member list, and also {', '.join(more)} in its WAL")


def _voters(survivor: EtcdMember) -> tuple[Member, ...]:
    """Return the survivor's voters, from its disk if `member list` fails: since etcd 3.5 that command needs quorum."""
    try:
        return survivor.members.voters
    except UnexpectedOutputError as error:
        data = survivor.data
        if data.error:
            raise _refusal(survivor, f"no member list from etcd ({error.found}) or on disk ({data.error})") from None
        return tuple(Member(m.id, m.name, m.peer_urls, m.client_urls, False) for m in voters_of(data.members))


def _was_only_voter(survivor: EtcdMember) -> bool:
    """Return whether the survey found the survivor healthy as the only voter. Any other voter has then joined since."""
    api = survivor.surveyed.api
    return api.is_healthy and api.members is not None and len(api.members.voters) == 1


def _has_quorum(voter: EtcdMember) -> bool:
    """Return whether a voter is healthy. An unreachable one counts as unhealthy: alone it cannot be a quorum of two."""
    try:
        return voter.is_healthy()
    except RemoteError:
        return False


def _refusal(survivor: EtcdMember, reason: str) -> UnexpectedOutputError:
    return UnexpectedOutputError(
        survivor.name,
        expected="a survivor that may be forced a second time (two voters, the other one unhealthy, once per recovery)",
        found=reason,
        advice="Start the members that are down, or declare their hosts lost. Then rerun.",
    )
