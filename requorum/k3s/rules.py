"""Give the verdict on the servers, and choose the least drastic work: a start, a rejoin, or a restore.

Invariant: a restore is advised only if a majority cannot start with its data, or if the operator asks for one. Every
member that may have newer data was then read or declared lost.
"""

import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from functools import cached_property
from itertools import chain, filterfalse

from requorum.audit.journal.records import Checkpoint
from requorum.common import invocation
from requorum.common.consent import LossKind
from requorum.common.decisions import UNDECIDED, Decisions
from requorum.common.parsing.urls import host_of
from requorum.common.problems import Evidence, Problem, RefusalError, refuse_if
from requorum.common.wording import command, lines
from requorum.etcd.alarms import CORRUPT, NOSPACE, can_keep_history
from requorum.etcd.api.member_names import member_name
from requorum.etcd.api.responses import Member
from requorum.etcd.storage.backend import DbMember
from requorum.etcd.storage.membership import quorum_of, voter_ids_of, with_known_urls
from requorum.inventory import Inventory, match_host_name
from requorum.inventory.decisions import with_decisions
from requorum.k3s import findings, restoring
from requorum.k3s.copies import Copies, Copy
from requorum.k3s.facts import Server, Survey, name_node, read_token_digests
from requorum.k3s.histories import OTHER_WRITES_MISSING, Kept, choose_data, plan_command
from requorum.k3s.missing_writes import find_missing, with_old_copies
from requorum.k3s.restoring import Given
from requorum.k3s.settings import Token
from requorum.k3s.work import Work
from requorum.offline.backups.snapshot_file import SnapshotError
from requorum.run.diagnosis import Diagnosis
from requorum.run.force_guard import MemberAnswer, check_force_requested
from requorum.run.loss import Loss
from requorum.run.other_data import ask_about_other_members
from requorum.run.outvoted import describe_outvoted, is_outvoted
from requorum.run.verdict import Verdict

Probe = Callable[[Sequence[str]], Mapping[str, Sequence[str]]]
"""Returns the given URLs that accept a connection, for each server that has tried them."""


@dataclass
class Judge:
    """Judges one survey. Its methods may raise RefusalError, SnapshotError and RemoteError."""

    inventory: Inventory
    survey: Survey
    copies: Copies
    probe: Probe
    read_checkpoints: Callable[[], Sequence[Checkpoint]] = tuple
    verdict: Verdict = Verdict.UNPROVEN
    """What is established so far, for a refusal."""
    foreseen: Decisions = UNDECIDED
    """The decisions that this judgement assumes, and that the operator has yet to make."""

    def diagnose(self, given: Given | None) -> Diagnosis:
        """Return the verdict with its `Work`. `given` is the snapshot that `--restore` names."""
        refuse_if(findings.check_survey(self.survey, self.inventory))
        renewals = [server for server in self._staying if server.needs_renewal]
        if renewals:  # Nothing else is known until they can be asked.
            return self._renew(renewals)
        if not self._staying:
            summary = "Every server that was reached is declared lost."
            raise RefusalError([Problem("no-host-reachable", "", summary, "Bring up a server that is to stay.")])
        diagnosis = self._judge(given)
        if not diagnosis.possible_loss:
            return diagnosis
        # "None" needs evidence from every member, whatever the work is.
        loss = replace(diagnosis.possible_loss, uninspected=tuple(self._find_missing(self._members)))
        if loss.why_none and loss.uninspected and self._is_outvoted(diagnosis, loss.uninspected):
            loss = replace(loss, why_complete=describe_outvoted(loss.uninspected))
        if not self.survey.groups:
            loss = with_old_copies(loss, self._kept.idle, len(voter_ids_of(self._members)))
        return replace(diagnosis, possible_loss=loss)

    def _is_outvoted(self, diagnosis: Diagnosis, unread: Sequence[str]) -> bool:
        """Return whether a majority keeps its data, and has every write of these servers.

        No member can have voted without its data, because k3s never starts an emptied server under its old ID.
        """
        if diagnosis.verdict not in (Verdict.DEGRADED, Verdict.UNFINISHED, Verdict.RESTARTABLE):
            return False
        by_name = {self._find_host(member) or member_name(member): member for member in self._members}
        return is_outvoted({name: by_name.get(name) for name in unread}, self._members)

    @cached_property
    def _staying(self) -> list[Server]:
        """The servers that may be started. The data of the others counts too."""
        consent = self.inventory.consent
        return [server for name, server in self.survey.servers.items() if not consent.keeps_stopped(name)]

    def _list_rejoins(self, names: Iterable[str]) -> tuple[str, ...]:
        return tuple(filterfalse(self.inventory.consent.keeps_stopped, names))

    def _list_lost(self) -> tuple[str, ...]:
        return tuple(filter(self.inventory.consent.keeps_stopped, self.survey.servers))

    def _renew(self, servers: Sequence[Server]) -> Diagnosis:
        problems = tuple(map(findings.describe_expired, servers))
        work = Work(findings=problems, renewals=tuple(server.name for server in servers))
        meaning = "The servers cannot be asked until a restart has renewed their certificates."
        loss = Loss(why_none="A restart changes no data.", uninspected=tuple(self._find_missing(())))
        diagnosis = Diagnosis(Verdict.UNPROVEN, (), meaning=meaning, possible_loss=loss, down=not self.survey.groups)
        return diagnosis.with_plan(work)

    def _judge(self, given: Given | None) -> Diagnosis:
        if given is None:
            return self._judge_data()
        if not self._is_restored(given):
            return self._restore_given(given)
        # The operator has repeated the command. A second restore would lose every write since the first.
        diagnosis = self._judge_data()
        restored = f"{given.snapshot.label} is already restored. To restore it again, salvage it with `--bump` first."
        return replace(diagnosis, proof=(restored, *diagnosis.proof))

    def _judge_data(self) -> Diagnosis:
        try:
            kept = self._kept
        except RefusalError as refusal:
            raise RefusalError(self._add_lost_servers(refusal.problems)) from None
        refuse_if(self._check_other_members())
        if kept.newest:
            discarded = _list_answering(chain.from_iterable(copy.servers for copy in kept.discarded))
            survivor = kept.newest.server.name
            consent = self.inventory.consent
            refuse_if(check_force_requested(discarded, survivor, consent, still_serving=len(kept.serving)))
        # Under the CORRUPT alarm, the members' keys may differ, and no start clears it.
        if kept.needs_salvage or self._list_alarms(CORRUPT):
            return self._restore()
        if self._has_quorum():
            return self._repair()
        return self._start_or_restore()

    def _check_other_members(self) -> Iterator[Problem]:
        """Yield a problem if the only member was reset to a cluster of its own, and the other servers still run."""
        if len(self._members) != 1:
            return
        revisions = [(server, server.revision) for server in self._kept.serving]
        revisions += [(copy.server, copy.inspection.highest_revision) for copy in self._kept.idle]
        for server, revision in revisions:
            others = self.copies.find_running_members(server)
            if others:
                yield ask_about_other_members(server.name, server.ssh_address, others, revision)

    def _add_lost_servers(self, problems: Sequence[Problem]) -> Sequence[Problem]:
        """Add the servers that the recommended history needs to be declared lost, so that one command decides both."""
        *others, choice = problems
        if choice.code != "split-history" or not choice.decisions:
            return problems
        if self.foreseen or self.survey.groups or not self.survey.unreachable:
            return problems
        inventory = with_decisions(self.inventory, self.inventory.decisions | choice.decisions)
        later: Sequence[Problem] = ()
        try:
            replace(self, inventory=inventory, foreseen=choice.decisions)._judge_data()
        except RefusalError as refusal:
            later = refusal.problems
        except SnapshotError:
            return problems  # The next run reports that.
        if not later or not all(problem.code == "host-not-declared-lost" and problem.decisions for problem in later):
            return problems
        remedy = f"The command below keeps the data of {choice.decisions.survivor}. {OTHER_WRITES_MISSING}"
        return [*others, replace(choice, remedy=remedy), *later]

    # What each server has

    @cached_property
    def _kept(self) -> Kept:
        return choose_data(self.survey, self.copies, self.inventory.consent)

    @cached_property
    def _members(self) -> Sequence[Member | DbMember]:
        """The member list of the quorum, or else that of the newest data that has one."""
        kept = self._kept
        listed = kept.serving[0].api.members if kept.serving else None
        if listed:
            return listed.members
        copies = [copy for copy in (kept.newest, *kept.idle) if copy]
        lists = [copy.inspection.members for copy in copies if copy.inspection.members]
        return with_known_urls(lists[0], chain(*lists)) if lists else ()

    @cached_property
    def _faults(self) -> dict[str, Problem]:
        """Why a server cannot go on with its data, by name."""
        faults = {}
        for name, server in self.survey.servers.items():
            fault = self._find_fault(server)
            if fault:
                faults[name] = fault
        return faults

    def _find_fault(self, server: Server) -> Problem | None:
        kept = self._kept
        if self.inventory.consent.keeps_stopped(server.name):
            return Problem("member-declared-lost", server.name, "`--lost` names this server.")
        if self.inventory.host(server.name).replace:
            return Problem("replacement-requested", server.name, "`--replace` names this server.")
        if any(server in copy.servers for copy in kept.discarded):
            return Problem("split-history", server.name, "Its data is from another cluster or history.")
        for copy in kept.idle:
            if copy.server is server:
                return findings.find_fault(copy, self._members, self.survey)
        if server in kept.serving:
            return None
        # Data with a known write is either kept or discarded, so this server has none.
        return findings.describe_emptied(server, self.copies)

    @cached_property
    def _serving(self) -> list[Server]:
        return [server for server in self._kept.serving if server.name not in self._faults]

    @cached_property
    def _intact(self) -> list[Copy]:
        """The servers that do not serve, and can keep their data."""
        return [copy for copy in self._kept.idle if copy.server.name not in self._faults]

    def _find_host(self, member: Member | DbMember) -> str:
        """Return the member's host in the inventory; empty if it has none."""
        addresses = set(map(host_of, member.peer_urls))
        for host in self.inventory.etcd.hosts:
            server = self.survey.servers.get(host.name)
            if host.address in addresses:
                return host.name
            # The peers may use another network than SSH does.
            if server and addresses.intersection(server.addresses):
                return host.name
        # A host whose address has changed still has its member's data.
        for copy in self._kept.idle:
            if copy.inspection.member_id == member.id:
                return copy.server.name
        # Only the name is left to recognize a host that could not be read.
        return match_host_name(name_node(member.name), self.inventory.host_names)

    def _list_alarms(self, kind: str) -> list[int]:
        """Return the members that have an alarm. A serving member knows better than a stopped one."""
        statuses = [server.api.status for server in self._kept.serving if server.api.status]
        if statuses:
            member_ids = re.findall(rf"memberID: *(\d+) +alarm: *{kind}", " ".join(statuses[0].errors))
            return sorted(map(int, set(member_ids)))
        # A member that is behind may still have an alarm that was disarmed.
        summaries = [copy.inspection.database.summary for copy in self._kept.idle]
        newest = max(filter(None, summaries), key=lambda db: db.consistent_index or 0, default=None)
        if newest is None:
            return []
        return [alarm.member_id for alarm in newest.alarms if alarm.kind == kind]

    def _has_quorum(self) -> bool:
        """Return whether the kept servers serve, and still will once the others have stopped."""
        voters = voter_ids_of(self._members)
        leaving = []
        for name in self._faults:
            server = self.survey.servers[name]
            if server.is_serving and server.member_id in voters:
                leaving.append(name)
        # No serving voter is stopped, so even one linearizable read is evidence of a quorum that lasts.
        if not leaving:
            return bool(self._serving)
        if len(self._serving) >= quorum_of(len(voters)):
            return True
        if not self._kept.serving:
            return False  # The serving members have only discarded data, so their quorum need not be kept.
        # `--replace` and `--lost` must not turn a serving cluster into one that needs a restore.
        replaced = [name for name in leaving if self.inventory.host(name).replace or name in self._list_lost()]
        if replaced:
            summary = f"Without {', '.join(replaced)}, too few servers would be left for a quorum."
            flag = "--lost" if set(replaced) & set(self._list_lost()) else "--replace"
            lost = tuple(name for name in self.inventory.decisions.lost if name not in replaced)
            plan = invocation.plain("plan", Decisions(lost=lost))
            remedy = lines(f"Leave out `{flag}`, and bring the other servers back first. Run:", command(plan))
            raise RefusalError([Problem("quorum-depends-on-replaced-member", "", summary, remedy)])
        return False

    # Without a restore

    def _repair(self) -> Diagnosis:
        """Return the diagnosis of a cluster that keeps its quorum."""
        self.verdict = Verdict.DEGRADED
        work = self._plan_starts()
        # Starts and alarms have their own stages. The member list changes only once those are done.
        if not (work.starts or work.alarms):
            work = self._add_removals(work)
        members = tuple(server.name for server in self._serving)
        is_empty = self._serving[0].revision <= 1  # An empty store has revision 1.
        proof = [findings.describe_unready(server) for server in self._serving if server.unit_state == "activating"]
        proof += filter(None, map(findings.describe_token_drop_in, self._serving))
        diagnosis = Diagnosis(Verdict.HEALTHY, tuple(proof), members=members, never_written=is_empty)
        untidy = [server for server in self._serving if server.settings.leftovers]
        loss = self._describe_loss("The cluster has quorum.")
        if work:
            diagnosis = replace(diagnosis, verdict=Verdict.DEGRADED, possible_loss=loss)
        elif untidy:
            problems = tuple(map(findings.describe_leftovers, untidy))
            work = replace(work, findings=problems, cleanups=tuple(server.name for server in untidy))
            meaning = "Every server serves, but temporary settings are left."
            diagnosis = replace(diagnosis, verdict=Verdict.UNFINISHED, meaning=meaning, possible_loss=loss)
        return diagnosis.with_plan(work)

    def _add_removals(self, work: Work) -> Work:
        """Return the work that removes every member which does not serve. Refuse if one of them has to stay."""
        # A server with intact data is down for a cause outside etcd, which a new member would meet too.
        refuse_if(self._explain_not_serving())
        # A join takes minutes, and another rejoin would make it begin again.
        joining = filter(self._is_joining, self.survey.servers.values())
        refuse_if(map(findings.describe_joining, joining))
        refuse_if(self._check_missing(has_quorum=True))
        if work.rejoins:  # Only the first of them joins in this stage.
            refuse_if(findings.check_joiner(self.survey.servers[work.rejoins[0]], self._serving, work.size))
        listed = self._serving[0].api.members
        members = listed.members if listed else ()
        serving = {server.member_id for server in self._serving}
        return replace(work, removals=tuple(member for member in members if member.id not in serving))

    def _start_or_restore(self) -> Diagnosis:
        """Return the diagnosis of a cluster without quorum."""
        voters = voter_ids_of(self._members)
        # IDs are counted instead of servers, because a learner has no vote, and two copies of a member have only one.
        intact_voters = voters & {copy.inspection.member_id for copy in self._intact}
        if len(intact_voters) < quorum_of(len(voters)):
            return self._restore()
        self.verdict = Verdict.RESTARTABLE
        work = self._plan_starts()
        # A server that rejoins later is stopped first, because it could bootstrap or serve a second cluster.
        has_server_to_stop = work.stops or any(self.survey.servers[name].is_running for name in work.rejoins)
        if work.starts or work.alarms or has_server_to_stop:
            loss = self._describe_loss("A majority has its data.")
            return Diagnosis(self.verdict, (), possible_loss=loss, down=True).with_plan(work)
        # A majority has its data, but no start helps. `--survivor` asks for a restore anyway, unless it was given to
        # choose between histories.
        if self.inventory.consent.allows(LossKind.INTACT_MAJORITY) and not self._kept.discarded:
            return self._restore()
        raise RefusalError(self._explain_not_serving())

    def _plan_starts(self) -> Work:
        """Return the work that keeps every member: starts, and restarts with a larger quota."""
        kept = [*self._serving, *(copy.server for copy in self._intact)]
        sizes = [server.api.status.db_bytes for server in kept if server.api.status]
        size = max([*sizes, *(copy.inspection.database.size for copy in self._intact)])
        starts = self._list_starts()
        problems = [*self._faults.values(), *map(findings.describe_stopped, starts)]
        enlarged = []
        alarms = self._list_alarms(NOSPACE)
        if alarms:
            # A quota that was raised in the settings takes effect only at a restart, so the running one counts.
            enlarged = [server.name for server in kept if not can_keep_history(size, server.running_quota)]
            problems.append(findings.describe_nospace(size))
            # They restart together, so none can count on another.
            restarts = (findings.check_room_to_start(self.survey.servers[name]) for name in enlarged)
            refuse_if(filter(None, restarts))
        digests = self._serving[0].token_digests if self._serving else read_token_digests(self._intact[0].inspection)
        return Work(
            findings=tuple(problems),
            kept=tuple(server.name for server in kept),
            starts=tuple(server.name for server in starts),
            rejoins=self._list_rejoins(self._faults),
            lost=self._list_lost(),
            stops=tuple(name for name in self._list_lost() if self.survey.servers[name].is_running),
            enlarged=tuple(enlarged),
            alarms=tuple(alarms),
            size=size,
            token=self._find_token(digests, self._serving),
        )

    def _list_starts(self) -> list[Server]:
        """Return the servers whose unit only has to be started."""
        starts = []
        for copy in self._intact:
            # With an obstacle the start would fail, and every later plan would advise it again.
            if not copy.server.is_running and not findings.find_obstacle(copy, self._serving):
                starts.append(copy.server)
        for server in self._serving:
            # RKE2's etcd is a static pod, which keeps serving after the unit has stopped.
            if server.unit_state in ("inactive", "failed"):
                starts.append(server)
        return starts

    def _explain_not_serving(self) -> list[Problem]:
        """Return why the servers with intact data do not serve, if a start is not the answer."""
        urls = {}
        for copy in self._intact:
            # The port of a unit that keeps restarting opens and closes, which could look like a firewall.
            if copy.server.is_running and copy.server.unit_state != "restarting" and copy.server.peer_url:
                urls[copy.server.name] = copy.server.peer_url
        reached = self.probe(list(urls.values())) if urls else {}
        problems = []
        for copy in self._intact:
            name = copy.server.name
            cut_off = []
            # The network is blamed only if the server can connect to its own port, which shows that etcd listens.
            if urls.get(name) in reached.get(name, ()):
                cut_off = [other for other in reached if urls[name] not in reached[other]]
            problems.append(
                findings.find_obstacle(copy, self._serving) or findings.describe_not_serving(copy.server, cut_off)
            )
        return problems

    def _is_joining(self, server: Server) -> bool:
        """Return whether a server without data has been started, and nothing that a rejoin corrects is in its way."""
        fault = self._faults.get(server.name)
        if fault is None or fault.code != "member-emptied":
            return False
        # The unit is activating until the server has joined. With `log`, it is active at once.
        if server.unit_state != ("active" if server.settings.log_file else "activating"):
            return False
        # A joining server is a learner. A voter is its old member, for which k3s rejects it as a duplicate.
        if any(self._find_host(member) == server.name and not member.is_learner for member in self._members):
            return False
        # With another token, it would wait forever.
        token = server.settings.token
        accepted = self._serving[0].accepted_token
        if token and accepted and not token.fits(accepted):
            return False
        # Its `server` setting has to lead to this cluster.
        return any(map(server.joins, self._serving))

    def _check_missing(
        self, *, has_quorum: bool, members: Sequence[Member | DbMember] | None = None
    ) -> Iterator[Problem]:
        """Yield a problem for each host or member that was not read, unless it is declared lost and does not listen."""
        missing = self._find_missing(self._members if members is None else members)
        urls = list(chain.from_iterable(missing.values()))
        listening = set(chain.from_iterable(self.probe(urls).values())) if urls else set()
        # A server whose name does not resolve was never dialled, so no printed command declares it lost.
        unresolved = {name for name, host in self.survey.unreachable.items() if host.is_unresolved}
        flags = Decisions(lost=tuple(name for name in missing if name not in unresolved))
        for name, peer_urls in missing.items():
            host = self.survey.unreachable.get(name)
            # `--lost` does not override a sign of life. Such a server could go on serving the old cluster.
            if host and host.alive:
                yield Problem("host-login-failed", name, f"It could not be surveyed: {host.reason}", host.advice)
            elif listening.intersection(peer_urls):
                remedy = "List its server in the inventory, and make it reachable over SSH."
                open_urls = ", ".join(sorted(listening.intersection(peer_urls)))
                summary = f"It was not surveyed, but its etcd may be running: {open_urls} accepts connections."
                yield Problem("host-still-running", name, summary, remedy)
            elif not self.inventory.consent.is_lost(name):
                yield self._ask_if_lost(name, flags, has_quorum=has_quorum)

    def _find_missing(self, members: Sequence[Member | DbMember]) -> dict[str, list[str]]:
        """Return the peer URLs of each host or member that was not read, by its name."""
        urls: dict[str, list[str]] = {name: [] for name in self.inventory.host_names if name not in self.survey.servers}
        for member in members:
            name = self._find_host(member) or member_name(member)
            if name not in self.survey.servers:
                urls.setdefault(name, []).extend(member.peer_urls)
        return urls

    def _ask_if_lost(self, name: str, flags: Decisions, *, has_quorum: bool) -> Problem:
        host = self.survey.unreachable.get(name)
        if host:
            code = "check-host-unreachable" if has_quorum else "host-not-declared-lost"
            summary = f"It is unreachable: {host.reason}"
        else:
            code = "member-not-in-inventory"
            summary = "This member's server is not in the inventory."
        if host and host.is_unresolved:
            remedy = lines(host.advice, f"If it is gone for good, add `{Decisions(lost=(name,))}`.")
            return Problem(code, name, summary, remedy, evidence=Evidence.UNREACHABLE_HOST)
        advice = host.advice if host and host.is_port_closed else "Bring that server back if you can."
        if not has_quorum:
            advice = lines(advice, "It may have the newest data.")
        remedy = lines(advice, "If it is gone, or you will keep it off, run:", plan_command(self.foreseen | flags))
        return Problem(code, name, summary, remedy, flags, Evidence.UNREACHABLE_HOST)

    def _describe_loss(self, why_none: str) -> Loss:
        discarded = chain.from_iterable(copy.servers for copy in self._kept.discarded)
        names = ", ".join(server.name for server in discarded)
        if names:
            return Loss(f"Writes that only {names} received are not in the cluster. Their files are kept.")
        # With `--accept-loss`, `choose_data` may have passed over a damaged member that is ahead.
        if self.inventory.consent.accepts_some_loss:
            return Loss("Any write that only a damaged member has is not in the cluster. Its files are kept.")
        return Loss(why_none=why_none)

    def _find_token(self, digests: Sequence[str], serving: Sequence[Server] = ()) -> Token | None:
        """Return the token that decrypts the cluster's certificates. It must be on some server."""
        if not digests:  # The data does not show which token it needs.
            return None
        # Only a serving member's token is known to name the cluster's CA. Of any other, only the password counts.
        tokens = [server.accepted_token for server in serving]
        for server in self.survey.servers.values():
            known = (server.settings.token, *server.settings.token_files.values())
            tokens += [Token(token.digest) for token in known if token]
        for token in tokens:
            if token and token.digest in digests:
                return token
        # No server is stopped for data with which none could start again.
        raise RefusalError([findings.describe_missing_token(next(iter(self.survey.servers.values())))])

    # With a restore

    def _restore(self) -> Diagnosis:
        """Return the diagnosis that makes a snapshot from the servers' files. A later plan restores that snapshot."""
        self.verdict = Verdict.LOST
        refuse_if(self._check_missing(has_quorum=False))
        # If all members serve, as they may under the CORRUPT alarm, no data has been fetched yet.
        newest = self._kept.newest or next((copy for copy in self.copies.members if copy.is_serving), None)
        if newest is None:
            raise self._refuse_without_data()
        try:
            salvage = restoring.predict_salvage(self.copies, newest, bumps=self._bumps)
        except SnapshotError as error:
            if error.problem.code != "nothing-to-replay":
                raise
            # Its advice is to add a path, which only `requorum salvage` takes.
            raise self._refuse_without_data() from error
        if newest.path and newest.path == newest.server.snapshot:  # An uploaded snapshot may be newer.
            salvage = replace(salvage, remarks=(*salvage.remarks, findings.describe_uploads(self.survey)))
        answering = _list_answering(self.survey.servers.values())
        reason = lines(*salvage.remarks)
        refuse_if(check_force_requested(answering, newest.server.name, self.inventory.consent, reason=reason))
        problems = list(self._faults.values())
        is_corrupt = bool(self._list_alarms(CORRUPT))
        if is_corrupt:
            problems.append(
                Problem("alarm-corrupt", "", "The CORRUPT alarm is raised, so the members' keys may differ.")
            )
        token = self._find_token(read_token_digests(newest.inspection))
        # The salvage reads the files of a lost server too, but another one restores the result.
        target = newest.server if newest.server in self._staying else self._choose_target(token)
        work = Work(
            findings=tuple(problems),
            kept=(target.name,),
            rejoins=self._list_rejoins(name for name in self.survey.servers if name != target.name),
            lost=self._list_lost(),
            token=token,
            salvage=salvage,
        )
        loss = Loss(salvage.loss) or Loss(why_none="The servers' files have every acknowledged write.")
        if salvage.lacks_only_voters and not newest.path:  # A copy in another directory may be an old one.
            voting = [member for member in self._members if not member.is_learner]
            voters = {member.id: self._find_host(member) or member_name(member) for member in voting}
            loss = loss.with_missing(find_missing(newest, voters, self.survey, self.read_checkpoints()))
        meaning = ""
        has_failed_servers = bool(self._faults or self.survey.unreachable)
        # The verdict's usual wording says that quorum is lost. That does not fit a restore which newer data, an alarm
        # or the operator calls for.
        if self._kept.needs_salvage or is_corrupt or not has_failed_servers:
            meaning = "The cluster is to be restored from the servers' files."
        diagnosis = Diagnosis(self.verdict, (), meaning=meaning, possible_loss=loss, down=not self.survey.groups)
        return diagnosis.with_plan(work)

    def _refuse_without_data(self) -> RefusalError:
        return RefusalError([*self._faults.values(), findings.describe_no_data(self.survey)])

    def _is_restored(self, given: Given) -> bool:
        """Return whether the printed reset has restored this snapshot on a server that still has data."""
        for server in self.survey.servers.values():
            if server.has_data and server.locate_reset_log(given.snapshot.sha256) in server.reset_logs:
                return True
        return False

    def _restore_given(self, given: Given) -> Diagnosis:
        """Return the diagnosis that restores the operator's snapshot, or first rewrites it for that."""
        self.verdict = Verdict.RESTORE
        snapshot = given.snapshot
        # The members of every history count, because any of them could go on serving beside the restored cluster.
        listed = list(chain.from_iterable(copy.inspection.members for copy in self.copies.members))
        members = with_known_urls(listed, listed)
        # The snapshot replaces every history. Setting the cached value keeps `choose_data` from asking for a survivor.
        self._kept = Kept(idle=[copy for copy in self.copies.members if not copy.is_serving])
        refuse_if(self._check_missing(has_quorum=False, members=members))
        loss = restoring.require_no_loss(given, self.copies, self.inventory.consent)
        if snapshot.is_kubernetes and not snapshot.is_k3s:
            summary = f"{snapshot.label} has no key below /bootstrap/, so it is not from k3s or RKE2."
            raise RefusalError([Problem("token-mismatch", "", summary, "Name a snapshot of this cluster.")])
        token = self._find_token(read_token_digests(given.inspection))
        target = self._choose_target(token)
        refuse_if(findings.check_joiner(target, (), snapshot.size))
        highest = max((copy.inspection.revision or 0 for copy in self.copies.members), default=0)
        # The revision must not go back, and a reset by k3s does not bump it.
        bumps = self._bumps and not given.is_bumped_above(highest, datetime.now(UTC))
        salvage = restoring.prepare_given(given, self.inventory.backup.identities, bumps=bumps)
        work = Work(
            kept=(target.name,),
            rejoins=self._list_rejoins(name for name in self.survey.servers if name != target.name),
            lost=self._list_lost(),
            size=snapshot.size,
            token=token,
            salvage=salvage,
            snapshot="" if salvage else snapshot.label,
            snapshot_sha256=snapshot.sha256,
        )
        return Diagnosis(self.verdict, (), possible_loss=loss, down=not self.survey.groups).with_plan(work)

    def _choose_target(self, token: Token | None) -> Server:
        """Return the server that restores. One that has run the cluster has the right version and settings."""
        revisions = {}
        for copy in self.copies.members:
            for server in copy.servers:
                revisions[server.name] = copy.inspection.highest_revision

        def rank(server: Server) -> tuple[bool, bool, int]:
            is_named = server.name == self.inventory.etcd.survivor
            has_token = bool(token and server.accepted_token and server.accepted_token.fits(token))
            return is_named, has_token, revisions.get(server.name, 0)

        return max(self._staying, key=rank)

    @property
    def _bumps(self) -> bool:
        """The revision is bumped unless the inventory turns that off. The plan that restores a file cannot rule out a loss."""
        return self.inventory.etcd.bump_revision is not False


def _list_answering(servers: Iterable[Server]) -> list[MemberAnswer]:
    """Return those of the servers that serve, with whichever data."""
    answering = []
    for server in servers:
        if server.is_serving and server.api.members:
            is_blank = server.revision == 1  # An empty store has revision 1.
            answering.append(MemberAnswer(server.name, server.api.status, is_blank, len(server.api.members.members)))
    return answering
