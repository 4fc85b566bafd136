"""The repair that replaces expired or wrong certificates, if a CA that the members trust can sign new ones.

It also restarts the members whose files are right, but whose processes still use older ones. With
--renew-certificates, it renews those that expire soon, one member at a time.

Invariant: a member that is running is not stopped, replaced or forced because it cannot be queried. Its connections
outlive its certificates, so it may be serving in a quorum.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace

from requorum.common import invocation
from requorum.common.problems import Problem
from requorum.etcd.storage.membership import quorum_of, voter_ids_of
from requorum.etcd.tls.certificates import CERTIFICATE_DAYS, PAIRS
from requorum.hosts.diagnosis.preflight.certificate_files import begun_kinds, configured_kinds
from requorum.hosts.diagnosis.preflight.certificates import REPAIR, CertificateOrder, Renewal
from requorum.hosts.diagnosis.preflight.clocks import check_clock
from requorum.hosts.diagnosis.preflight.running import check_files_loaded, find_outdated_kinds, would_restart_unchanged
from requorum.hosts.diagnosis.preflight.start_failures import check_certificates
from requorum.hosts.diagnosis.preflight.stopped import is_stopped
from requorum.hosts.diagnosis.verdict.members import may_join
from requorum.hosts.diagnosis.verdict.restart import NO_LOSS
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.procedures.certificates import rules
from requorum.hosts.procedures.companions import describe_companions
from requorum.hosts.procedures.consequences import about
from requorum.hosts.procedures.repair import Repair
from requorum.hosts.procedures.restart_order import PAUSE_NOTICE, Moment, can_spare_a_member
from requorum.run.description import Item
from requorum.run.diagnosis import RepairWork
from requorum.run.verdict import Verdict

_WRITING = "writing-but-not-responding"
_FAULTY_PEER = "faulty peer certificate"
_ONLY_RESTARTS = "only restarts"
"""The key in the marker's details that says that the repair issues nothing."""
_EXPIRING = "expiring on "
"""Followed by a host's name, the key in the marker's details that says that its certificates are renewed on request."""


class CertificateRepair(Repair):
    """Issues the certificates. The steps that start members, or those of a recovery, do the rest."""

    name = REPAIR
    steps_file = "test_wrong_certificates.py"
    no_return = "a member's first response with its new certificates"
    corrects = (
        "certificate-expired",
        "certificate-key-mismatch",
        "certificate-name-missing",
        "certificate-not-yet-valid",
        "certificate-unreadable",
        "certificate-untrusted",
        "certificate-usage",
    )
    """`obstacles` reports any such problem that the new certificates would leave."""

    @property
    def title(self) -> str:  # type: ignore[override]
        if self._only_restarts:
            return "Restart members with their new certificates"
        if self._only_renews:
            return "Renew expiring certificates"
        return "Replace expired or wrong certificates"

    @property
    def _days(self) -> int:
        """Certificates that expire within this many days are renewed. A resumed run does not need the option again."""
        is_begun = any(_expiring_hosts(work) for work in self._recorded())
        return CERTIFICATE_DAYS if self.run.request.renew_certificates or is_begun else 0

    @property
    def _only_renews(self) -> bool:
        work = self.work if self.applies() else self._pending()
        return work is not None and _expiring_hosts(work) == work.hosts

    @property
    def _only_restarts(self) -> bool:
        work = self.work if self.applies() else self._pending()
        return work is not None and _ONLY_RESTARTS in dict(work.details) and not self._find_faulty()

    def find(self) -> Collection[str]:
        return [*self._find_faulty(), *rules.find_outdated(self.run.reached), *self._find_expiring()]

    def _find_expiring(self) -> list[str]:
        days = self._days
        if not days:
            return []
        return [name for name, facts in self.run.reached.items() if facts.has_data and rules.find_expiring(facts, days)]

    def _find_faulty(self) -> list[str]:
        """Return the present and future members whose faults a CA can correct. An interrupted join finishes its own."""
        reached = self.run.reached
        return [
            name
            for name, facts in reached.items()
            if (facts.has_data or may_join(self.run.inventory, name)) and not begun_kinds(facts)
            if rules.find_faults(facts, reached) and not rules.check_can_replace(facts, reached)
        ]

    def details(self) -> Mapping[str, str]:
        """Return whose peer certificate is faulty. A resumed run sees only the new file, which etcd may not be using."""
        reached = self.run.reached
        details = {}
        for name, facts in reached.items():
            faulty_kinds = [fault.kind for fault in rules.find_faults(facts, reached)]
            if "peer" in (*faulty_kinds, *find_outdated_kinds(facts)):
                details[name] = _FAULTY_PEER
        expiring = self._find_expiring()
        for name in expiring:
            details[_EXPIRING + name] = "yes"
        if rules.find_outdated(reached) and not (self._find_faulty() or expiring or self._recorded()):
            details[_ONLY_RESTARTS] = "yes"
        return details

    def renewed(self) -> dict[str, tuple[str, ...]]:
        """Return the kinds of certificates that will be correct after this run, by host.

        A running member that outdated peers keep out is included, because it only has to be waited for.
        """
        work, reached = self._pending(), self.run.reached
        if work is None:
            return {}
        hosts = set(work.hosts)
        if any("peer" in find_outdated_kinds(reached[name]) for name in rules.find_outdated(reached)):
            hosts.update(name for name, facts in reached.items() if facts.has_data and not is_stopped(facts))
        return {name: tuple(configured_kinds(facts)) for name, facts in reached.items() if name in hosts}

    def diagnose(self, found: HostDiagnosis) -> HostDiagnosis:
        """Add the repair, and let the run wait for members that may have a quorum."""
        if (work := self._pending()) is None:
            return found
        if found.problems and all(one.code == _WRITING and one.host in work.hosts for one in found.problems):
            found = self._diagnose_hidden_quorum(found)
        found = super().diagnose(found)
        if not found.down and found.verdict in (Verdict.DEGRADED, Verdict.UNFINISHED):
            # A member with only an outdated peer CA still serves its clients, and must restart too.
            serving = [name for name in rules.find_outdated(self.run.reached) if name in found.members]
            found = replace(found, to_start=tuple(dict.fromkeys((*found.to_start, *serving))))
        if found.verdict is not Verdict.RESTARTABLE or not (running := unresponsive_members(found, self.run.reached)):
            return found
        # While clients write, each survey finds another WAL the newest. That must not void the confirmation.
        reached, named = self.run.reached, self.run.inventory.etcd.survivor
        first = max(running, key=lambda name: (bool(reached[name].own_marker), name == named))
        # A host that is neither a member nor fenced must not become able to connect.
        own = replace(work, hosts=tuple(n for n in work.hosts if n in (*found.members, *found.others, *found.joiners)))
        return replace(
            found,
            survivor=first if found.survivor in running else found.survivor,
            to_start=tuple(dict.fromkeys((*running, *found.to_start))),
            settling=found.settling and not set(found.members) <= set(self.find()),
            repairs=(*found.repairs[:-1], own),
        )

    def _diagnose_hidden_quorum(self, found: HostDiagnosis) -> HostDiagnosis:
        """Return a diagnosis that only replaces the running members' certificates, and changes no membership.

        Their writes show that they have a quorum, but also keep the survey from reading their member list.
        """
        reached, hosts = self.run.reached, self.run.inventory.host_names
        running = {n: f.data for n, f in reached.items() if f.processes and f.data and not f.data.unwritten}
        is_one_cluster = len({data.cluster_id for data in running.values()} - {None}) == 1
        if not is_one_cluster or any(f.forced or (f.marker and f.marker.forces) for f in reached.values()):
            return found
        members = tuple(running)
        return replace(
            found,
            verdict=Verdict.RESTARTABLE,
            proof=("No member accepts a new connection, but etcd keeps writing, so the cluster has quorum.",),
            survivor=members[0],
            possible_loss=NO_LOSS,
            members=members,
            to_start=members,
            missing=tuple(name for name in hosts if name not in members),
            down=True,
            may_continue=True,
            problems=(),
            advice=(),
        )

    def conclude(self, found: HostDiagnosis) -> HostDiagnosis:
        """Add the orders. If certificates are a reason to refuse, also say why they cannot be issued again."""
        if any(work.name == self.name for work in found.repairs):
            found = found.with_plan(Renewal(self._orders(found), self._serving_renewals(found), self._postponed(found)))
        if self.run.request.renew_certificates and not self._recorded():
            found = found.refused(self._check_renewal(found))
        found, reached = super().conclude(found), self.run.reached
        blamed = [one.host for one in found.problems if one.code in (*self.corrects, _WRITING) and one.host in reached]
        for facts in (reached[name] for name in blamed):
            clock = [problem for problem in check_certificates(facts) if problem in check_clock(facts)]
            found = found.refused(clock or rules.check_can_replace(facts, reached))
        return found

    def _serving_renewals(self, found: HostDiagnosis) -> tuple[str, ...]:
        """Return the members that get new certificates while they serve. If quorum is lost, there is none to keep."""
        if found.verdict is Verdict.LOST:
            return ()
        return tuple(name for name in _expiring_hosts(self.work) if name in (*found.members, *found.to_start))

    def _postponed(self, found: HostDiagnosis) -> tuple[str, ...]:
        """Return the members that a resumed renewal must not restart. A refusal would also block the cluster's repair."""
        if not self._recorded():
            return ()
        reached = self.run.reached
        is_whole = not (found.to_start or found.joiners or found.removals or found.missing)
        restarted = [name for name in self._serving_renewals(found) if rules.needs_restart(reached[name])]
        return tuple(name for name in restarted if not (is_whole and would_restart_unchanged(reached[name])))

    def _check_renewal(self, found: HostDiagnosis) -> Iterator[Problem]:
        """Yield why a requested renewal must not begin."""
        reached = self.run.reached
        expiring = _expiring_hosts(self.work)
        with_certificates = [reached[name] for name in found.members if configured_kinds(reached[name])]
        if clocks := [problem for facts in with_certificates for problem in check_clock(facts)]:
            yield from clocks
            return
        for name in found.members:
            yield from rules.check_ca_lasts(reached[name], CERTIFICATE_DAYS, reached)
            if not expiring:
                yield from rules.check_foreign_expiring(reached[name], CERTIFICATE_DAYS)
        if not expiring:
            return
        changes_members = found.to_start or found.joiners or found.removals
        if found.verdict is not Verdict.UNFINISHED or changes_members:
            summary = "Certificates are renewed before they expire only while every member is healthy."
            command = invocation.plain("recovery", self.run.request.decisions)
            yield Problem("renewal-unsafe", "", summary, f"Recover the cluster first:\n  {command}")
            return
        for name in expiring:
            if reached[name].conf.is_unpublished:
                summary = "etcd's client port is not published, so its new certificate could not be verified."
                remedy = "Renew this member's certificates with the tool that issued them."
                yield Problem("renewal-unsafe", name, summary, remedy)
            if rules.needs_restart(reached[name]) and not would_restart_unchanged(reached[name]):
                summary = "etcd has to restart to read new certificates, but it might not come back as it is now."
                remedy = f"Correct what the checks report for this host, then rerun:\n  {invocation.plain('checks')}"
                yield Problem("renewal-unsafe", name, summary, remedy)

    def _orders(self, found: HostDiagnosis) -> tuple[CertificateOrder, ...]:
        run = self.run
        if found.survivor not in run.reached:
            return ()
        orders = rules.add_renewals(run.orders(), run.reached, self.work.hosts, run.client_names, self._days)
        return tuple(orders[name] for name in dict.fromkeys((*run.certified_hosts, *orders)) if name in orders)

    def obstacles(self, found: HostDiagnosis) -> Iterator[Problem]:
        """Yield why the certificates cannot be issued, and what would still be wrong with them."""
        reached, orders = self.run.reached, found.plan(Renewal).orders
        yield from (problem for order in orders if order.is_renewal for problem in order.problems)
        for facts in (reached[name] for name in self.work.hosts):
            kinds = rules.kinds_to_replace(facts, reached).union(facts.move.certificates if facts.move else ())
            kinds.update(kind for order in orders if order.host == facts.name for kind in order.kinds)
            yield from facts.certificates.problems(
                facts.conf, facts.machine.time, but=kinds & set(PAIRS), host=facts.name
            )

    def findings(self) -> Iterator[Problem]:
        reached = self.run.reached
        for name in (name for name in self.work.hosts if name in reached):
            faults = [*rules.find_faults(reached[name], reached), *rules.find_expiring(reached[name], self._days)]
            yield from (Problem(fault.code, name, fault.summary) for fault in faults)
            yield from check_files_loaded(reached[name])

    def describe(self) -> str:
        if self._only_restarts:
            return "The TLS files are valid, but etcd has not loaded them. No file will be changed."
        if self._only_renews:
            return (
                "Their certificates will be renewed. Each member must serve with its new ones before the next begins."
            )
        return "Expired or wrong certificates will be replaced. The new ones keep the names that are right."

    def consequences(self) -> Iterator[Item]:
        yield from super().consequences()
        faults = list(self.findings())
        for name in dict.fromkeys(fault.host for fault in faults):
            yield "Fault", f"{name}. {' '.join(fault.summary for fault in faults if fault.host == name)}"
        found = self.run.current_diagnosis
        running = list(dict.fromkeys((*unresponsive_members(found, self.run.reached), *expiring_members(found))))
        later = "A restart is not safe now. Once every member is healthy, restart etcd there, and ask for the renewal again."
        yield from about(found.plan(Renewal).postponed, "Not renewed", later)
        restarted = [name for name in running if rules.needs_restart(self.run.reached[name])]
        left = [name for name in running if name not in restarted]
        yield from about(left, "Running", "etcd will read the new certificates without a restart.")
        if restarted:
            text = "etcd cannot see new files there, so it will restart, one host at a time."
            if self._only_restarts:
                text = "etcd will restart, one host at a time. Its clients then need certificates that the new files trust."
            yield from about(restarted, "Restart", f"{text} {self._describe_pause()}".strip())
            yield from describe_companions(self.run, restarted)

    def _describe_pause(self) -> str:
        if self._serving_renewals(self.run.current_diagnosis) and not can_spare_a_member(self.run, Moment.AFTER_STARTS):
            return PAUSE_NOTICE
        if self.run.current_diagnosis.down and not self._has_running_majority():
            return ""
        if self._has_quorum_without_restarted():
            return ""
        if not can_spare_a_member(self.run, Moment.AFTER_STARTS):
            return PAUSE_NOTICE
        if self.with_old_peer_certificate():
            return "Writes may pause, because no member can connect to one that still uses a faulty peer certificate."
        return ""

    def _has_quorum_without_restarted(self) -> bool:
        """Return whether the members that serve, and need no restart, are enough for a quorum."""
        found, reached = self.run.current_diagnosis, self.run.reached
        listed = None if found.down else reached[found.survivor].api.members
        untouched = set(found.members) - set(rules.find_outdated(reached))
        return listed is not None and len(untouched) >= listed.quorum

    def with_old_peer_certificate(self) -> set[str]:
        """Return the running members that use a faulty peer certificate until they restart."""
        reached, faulty = self.run.reached, {*dict(self.work.details), *self.details()}
        running = unresponsive_members(self.run.current_diagnosis, reached)
        return {name for name in running if name in faulty and rules.needs_restart(reached[name])}

    def can_start_others_first(self) -> bool:
        """Return whether the stopped members can start before the restarts, in order to keep a quorum.

        Unless a quorum is known to exist, they must not hold an election without a member that may have the newest WAL.
        """
        is_down = self.run.current_diagnosis.down
        return not is_down or (self._has_running_majority() and not self.with_old_peer_certificate())

    def can_serve_after_restart(self, name: str) -> bool:
        """Return whether this member will find a quorum, in which case it must serve before the next one stops.

        It may find none while a member that restarts later still uses a faulty peer certificate.
        """
        is_down = self.run.current_diagnosis.down
        if not is_down and (self._has_quorum_without_restarted() or not rules.find_outdated(self.run.reached)):
            return True
        hosts = self.run.inventory.host_names
        later = hosts[hosts.index(name) + 1 :]
        return self.with_old_peer_certificate().isdisjoint(later) and (not is_down or self._has_running_majority())

    def _has_running_majority(self) -> bool:
        """Return whether enough members are running for a quorum, if none of them can be queried."""
        reached = self.run.reached
        running = [reached[one] for one in self.run.current_diagnosis.members if not is_stopped(reached[one])]
        on_disk = [facts.data for facts in running if facts.data]
        if any(data.busy for data in on_disk):  # The writes hide the member list, but show that there is a quorum.
            return True
        newest = max(on_disk, key=lambda data: data.last or (0, 0))
        voters = voter_ids_of(newest.members)
        return sum(data.node_id in voters for data in on_disk) >= quorum_of(len(voters))

    def is_past_no_return(self) -> bool:
        """Return whether a member serves, or has served, with new certificates. The old ones would take it down again."""
        reached = self.run.reached
        return any(
            (facts.api.is_healthy or not facts.issuing.there) and not rules.kinds_to_replace(facts, reached, self._days)
            for name, facts in reached.items()
            if name in self.work.hosts and not find_outdated_kinds(facts)
        )


def _expiring_hosts(work: RepairWork) -> tuple[str, ...]:
    return tuple(name for name in work.hosts if _EXPIRING + name in dict(work.details))


def expiring_members(found: HostDiagnosis) -> tuple[str, ...]:
    """Return the members whose certificates are renewed before they expire."""
    renewal = found.plan(Renewal)
    return tuple(name for name in renewal.expiring if name not in renewal.postponed)


def hosts_with_faults(found: HostDiagnosis, reached: Mapping[str, HostFacts]) -> list[str]:
    """Return the repair's hosts, without the members whose certificates work and only have to be renewed."""
    hosts = [name for work in found.repairs if work.name == REPAIR for name in work.hosts]
    return [
        name for name in hosts if name not in found.plan(Renewal).expiring or rules.find_faults(reached[name], reached)
    ]


def unresponsive_members(found: HostDiagnosis, reached: Mapping[str, HostFacts]) -> list[str]:
    """Return the members that are running, and are expected to respond once they have their new certificates."""
    hosts = [name for work in found.repairs if work.name == REPAIR for name in work.hosts]
    return [name for name in hosts if name in found.to_start and not is_stopped(reached[name])]
