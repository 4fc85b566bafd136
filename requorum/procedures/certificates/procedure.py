"""The repair that replaces expired or wrong certificates, if a CA that the members trust can sign new ones.

Invariant: a member that is running is not stopped, replaced or forced because it cannot be queried. Its connections
outlive its certificates, so it may be serving in a quorum.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace

from requorum.diagnosis.preflight.certificates import REPAIR, CertificateOrder, Renewal, begun_kinds, configured_kinds
from requorum.diagnosis.preflight.stopped import is_stopped
from requorum.diagnosis.verdict.diagnose import Diagnosis, Verdict
from requorum.diagnosis.verdict.loss import Loss
from requorum.diagnosis.verdict.members import may_join
from requorum.diagnosis.verdict.restart import NO_LOSS
from requorum.etcd.storage.membership import quorum_of, voter_ids_of
from requorum.facts.host import HostFacts
from requorum.facts.pki.certificates import PAIRS
from requorum.problems import Problem
from requorum.procedures.base import Item
from requorum.procedures.certificates import rules
from requorum.procedures.consequences import about
from requorum.procedures.repair import Repair
from requorum.procedures.restart_order import PAUSE_NOTICE, Moment, can_spare_a_member

_WRITING = "writing-but-not-responding"
_FAULTY_PEER = "faulty peer certificate"


class CertificateRepair(Repair):
    """Issues the certificates. The steps that start members, or those of a recovery, do the rest."""

    name = REPAIR
    title = "Replace expired or wrong certificates"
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

    def find(self) -> Collection[str]:
        """Return the present and future members whose faults a CA can correct. An interrupted join finishes its own."""
        reached = self.run.reached
        return [
            name
            for name, facts in reached.items()
            if (facts.has_data or may_join(self.run.inventory, name)) and not begun_kinds(facts)
            if rules.find_faults(facts, reached) and not rules.check_can_sign(facts, reached)
        ]

    def details(self) -> Mapping[str, str]:
        """Return whose peer certificate is faulty. A resumed run sees only the new file, which etcd may not be using."""
        reached = self.run.reached
        return {
            name: _FAULTY_PEER
            for name, facts in reached.items()
            if any(fault.kind == "peer" for fault in rules.find_faults(facts, reached))
        }

    def renewed(self) -> dict[str, tuple[str, ...]]:
        """Return the kinds of certificates that will be correct after this run, by host."""
        work, reached = self._pending(), self.run.reached
        return {name: tuple(configured_kinds(f)) for name, f in reached.items() if work and name in work.hosts}

    def diagnose(self, found: Diagnosis) -> Diagnosis:
        """Add the repair, and let the run wait for members that may have a quorum."""
        if (work := self._pending()) is None:
            return found
        if found.problems and all(one.code == _WRITING and one.host in work.hosts for one in found.problems):
            found = self._diagnose_hidden_quorum(found)
        found = super().diagnose(found)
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

    def _diagnose_hidden_quorum(self, found: Diagnosis) -> Diagnosis:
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
            possible_loss=Loss(NO_LOSS),
            members=members,
            to_start=members,
            missing=tuple(name for name in hosts if name not in members),
            down=True,
            may_continue=True,
            problems=(),
            advice=(),
        )

    def conclude(self, found: Diagnosis) -> Diagnosis:
        """Add the orders. If certificates are a reason to refuse, also say why they cannot be issued again."""
        if any(work.name == self.name for work in found.repairs):
            found = found.with_plan(Renewal(self._orders(found)))
        found, reached = super().conclude(found), self.run.reached
        blamed = [one.host for one in found.problems if one.code in (*self.corrects, _WRITING) and one.host in reached]
        return found.refused(problem for name in blamed for problem in rules.check_can_sign(reached[name], reached))

    def _orders(self, found: Diagnosis) -> tuple[CertificateOrder, ...]:
        run = self.run
        if found.survivor not in run.reached:
            return ()
        orders = rules.add_renewals(run.orders(), run.reached, self.work.hosts, run.client_names)
        return tuple(orders[name] for name in dict.fromkeys((*run.certified_hosts, *orders)) if name in orders)

    def obstacles(self, found: Diagnosis) -> Iterator[Problem]:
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
            yield from (Problem(one.code, name, one.summary) for one in rules.find_faults(reached[name], reached))

    def describe(self) -> str:
        return "Expired or wrong certificates will be replaced. The new ones keep the names that are right."

    def consequences(self) -> Iterator[Item]:
        yield from super().consequences()
        faults = list(self.findings())
        for name in dict.fromkeys(fault.host for fault in faults):
            yield "Fault", f"{name}. {' '.join(fault.summary for fault in faults if fault.host == name)}"
        running = unresponsive_members(self.run.current_diagnosis, self.run.reached)
        restarted = [name for name in running if rules.needs_restart(self.run.reached[name])]
        left = [name for name in running if name not in restarted]
        yield from about(left, "Running", "etcd will read the new certificates without a restart.")
        if restarted:
            text = "etcd cannot see new files there, so it will restart, one host at a time."
            yield from about(restarted, "Restart", f"{text} {self._describe_pause()}".strip())

    def _describe_pause(self) -> str:
        found, reached = self.run.current_diagnosis, self.run.reached
        if found.down and not self._has_running_majority():
            return ""
        listed = None if found.down else reached[found.survivor].api.members
        if listed and len(found.members) >= listed.quorum:  # The members that can be queried are enough.
            return ""
        if not can_spare_a_member(self.run, Moment.AFTER_STARTS):
            return PAUSE_NOTICE
        if self.with_old_peer_certificate():
            return "Writes may pause, because no member can connect to one that still uses a faulty peer certificate."
        return ""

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
        if not self.run.current_diagnosis.down:
            return True
        hosts = self.run.inventory.host_names
        later = hosts[hosts.index(name) + 1 :]
        return self.with_old_peer_certificate().isdisjoint(later) and self._has_running_majority()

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
            (facts.api.is_healthy or not facts.issuing.there) and not rules.kinds_to_replace(facts, reached)
            for name, facts in reached.items()
            if name in self.work.hosts
        )


def unresponsive_members(found: Diagnosis, reached: Mapping[str, HostFacts]) -> list[str]:
    """Return the members that are running, and are expected to respond once they have their new certificates."""
    hosts = [name for work in found.repairs if work.name == REPAIR for name in work.hosts]
    return [name for name in hosts if name in found.to_start and not is_stopped(reached[name])]
