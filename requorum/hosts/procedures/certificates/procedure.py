"""The repair that replaces expired or wrong certificates, if a CA that the members trust can sign new ones.

It also restarts the members whose files are right, but whose processes still use older ones. With
--renew-certificates, it renews those that expire soon, one member at a time.

Invariant: a member that is running is not stopped, replaced or forced because it cannot be queried. Its connections
outlive its certificates, so it may be serving in a quorum.
"""

from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace

from requorum.common import invocation
from requorum.common.problems import Problem
from requorum.etcd.storage.membership import quorum_of, voter_ids_of
from requorum.etcd.tls.certificates import CERTIFICATE_DAYS, PAIRS
from requorum.hosts.diagnosis.preflight.certificate_files import begun_kinds, configured_kinds
from requorum.hosts.diagnosis.preflight.certificates import EXPIRING, REPAIR, CertificateOrder, Renewal, is_renewed
from requorum.hosts.diagnosis.preflight.clocks import check_clock
from requorum.hosts.diagnosis.preflight.running import check_files_loaded, find_outdated_kinds, would_restart_unchanged
from requorum.hosts.diagnosis.preflight.start_failures import check_certificates
from requorum.hosts.diagnosis.preflight.stopped import is_stopped
from requorum.hosts.diagnosis.verdict.members import may_join
from requorum.hosts.diagnosis.verdict.restart import NO_LOSS
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.pki.kubeadm_pki import CLIENTS
from requorum.hosts.procedures.certificates import rules
from requorum.hosts.procedures.consequences import about, describe_companions
from requorum.hosts.procedures.repair import Repair, is_alarmed
from requorum.hosts.procedures.restart_order import PAUSE_NOTICE, Moment, can_spare_a_member
from requorum.hosts.recovery.roles import Role, Roles
from requorum.run.description import Item
from requorum.run.diagnosis import RepairWork
from requorum.run.verdict import Verdict

_WRITING = "writing-but-not-responding"
_FAULTY_PEER = "faulty peer certificate"
_ONLY_RESTARTS = "only restarts"
"""The key in the marker's details that says that the repair issues nothing."""


class CertificateRepair(Repair):
    """Issues the certificates. The steps that start members, or those of a recovery, do the rest."""

    is_maintenance = True
    name = REPAIR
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
    def no_return(self) -> str:  # type: ignore[override]
        """A renewal has none, because an abort keeps the new certificates of the members that serve with them."""
        return "" if self._only_renews else "a member's first response with its new certificates"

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
        if work is None or _ONLY_RESTARTS not in dict(work.details):
            return False
        # The marker keeps that key, even if a certificate has become faulty since the first run.
        return not self._find_faulty()

    def find(self) -> Collection[str]:
        return [*self._find_faulty(), *rules.find_outdated(self.run.reached), *self._find_expiring()]

    def _find_expiring(self) -> list[str]:
        days = self._days
        if not days:
            return []
        return [name for name, facts in self.run.reached.items() if facts.has_data and rules.find_expiring(facts, days)]

    def _find_faulty(self) -> list[str]:
        """Return the present and future members whose faults a CA can correct."""
        reached = self.run.reached
        faulty = []
        for name, facts in reached.items():
            if not facts.has_data and not may_join(self.run.inventory, name):
                continue  # This host stays out of the cluster.
            if begun_kinds(facts) and facts.marker:
                continue  # An interrupted join finishes its own certificates, and an interrupted repair is in the marker.
            if not rules.find_faults(facts, reached) and not _may_have_wrong_client_key(facts):
                continue
            if rules.check_can_replace(facts, reached):
                continue  # The diagnosis must not count on new certificates. `conclude` says why there will be none.
            faulty.append(name)
        return faulty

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
            details[EXPIRING + name] = "yes"
        if not rules.find_outdated(reached):
            return details
        if self._find_faulty() or expiring:
            return details  # This run issues certificates too.
        # If a repair is recorded, it may itself have installed the files that etcd has not loaded.
        if not self._recorded():
            details[_ONLY_RESTARTS] = "yes"
        return details

    def renewed(self) -> dict[str, tuple[str, ...]]:
        """Return the kinds of certificates that will be correct after this run, by host.

        A running member that outdated peers keep out is included, because it only has to be waited for.
        """
        work = self._pending()
        reached = self.run.reached
        if work is None:
            return {}
        hosts = set(work.hosts)
        if any("peer" in find_outdated_kinds(reached[name]) for name in rules.find_outdated(reached)):
            hosts.update(name for name, facts in reached.items() if facts.has_data and not is_stopped(facts))
        return {name: tuple(configured_kinds(facts)) for name, facts in reached.items() if name in hosts}

    def diagnose(self, diagnosis: HostDiagnosis) -> HostDiagnosis:
        """Add the repair, and let the run wait for members that may have a quorum."""
        work = self._pending()
        if work is None:
            return diagnosis
        if _is_refused_only_for_writes(diagnosis, work):
            diagnosis = self._diagnose_hidden_quorum(diagnosis)
        diagnosis = super().diagnose(diagnosis)
        if not diagnosis.down and diagnosis.verdict in (Verdict.DEGRADED, Verdict.UNFINISHED):
            # A member with only an outdated peer CA still serves its clients, and must restart too.
            serving = [name for name in rules.find_outdated(self.run.reached) if name in diagnosis.members]
            return replace(diagnosis, to_start=tuple(dict.fromkeys((*diagnosis.to_start, *serving))))
        if diagnosis.verdict is Verdict.RESTARTABLE:
            return self._put_running_members_first(diagnosis, work)
        return diagnosis

    def _put_running_members_first(self, diagnosis: HostDiagnosis, work: RepairWork) -> HostDiagnosis:
        """Adapt the plan of a restart to members that are running, and may have a quorum that cannot be queried."""
        reached = self.run.reached
        running = unresponsive_members(diagnosis, reached)
        if not running:
            return diagnosis
        survivor = diagnosis.survivor
        if survivor in running:
            # While clients write, each survey finds another WAL the newest. That must not void the confirmation.
            # So take a host that has a marker, or else the one that the inventory names, or else the first.
            named = self.run.inventory.etcd.survivor
            survivor = max(running, key=lambda name: (bool(reached[name].own_marker), name == named))
        # If every member needs the repair, waiting cannot show a quorum. Otherwise the sound ones may be about to
        # elect a leader, which would void the confirmation.
        is_settling = diagnosis.settling and not set(diagnosis.members).issubset(self.find())
        # A host that is neither a member nor fenced must not become able to connect.
        accounted_for = {*diagnosis.members, *diagnosis.others, *diagnosis.joiners}
        narrowed = replace(work, hosts=tuple(name for name in work.hosts if name in accounted_for))
        return replace(
            diagnosis,
            survivor=survivor,
            to_start=tuple(dict.fromkeys((*running, *diagnosis.to_start))),
            settling=is_settling,
            repairs=(*diagnosis.repairs[:-1], narrowed),  # `Repair.diagnose` has appended this repair's work.
        )

    def _diagnose_hidden_quorum(self, diagnosis: HostDiagnosis) -> HostDiagnosis:
        """Return a diagnosis that only replaces the running members' certificates, and changes no membership.

        Their writes show that they have a quorum, but also keep the survey from reading their member list.
        """
        running = {}
        for name, facts in self.run.reached.items():
            if facts.forced or (facts.marker and facts.marker.forces):
                return diagnosis  # A forced member writes by itself, so the writes would not show the old quorum.
            # A host that has lost its data creates an unwritten WAL with its old IDs, and must not count as a member.
            if facts.processes and facts.data and not facts.data.unwritten:
                running[name] = facts.data
        cluster_ids = {data.cluster_id for data in running.values()} - {None}
        if len(cluster_ids) != 1:
            return diagnosis  # It is not established that these members belong together.
        members = tuple(running)
        return replace(
            diagnosis,
            verdict=Verdict.RESTARTABLE,
            proof=("No member accepts a new connection, but etcd keeps writing, so the cluster has quorum.",),
            survivor=members[0],
            possible_loss=NO_LOSS,
            members=members,
            to_start=members,
            missing=tuple(name for name in self.run.inventory.host_names if name not in members),
            down=True,
            may_continue=True,
            problems=(),
            advice=(),
        )

    def add_plan(self, diagnosis: HostDiagnosis) -> HostDiagnosis:
        return diagnosis.with_plan(Renewal(self._orders(diagnosis), self._serving_renewals(diagnosis)))

    def conclude(self, diagnosis: HostDiagnosis) -> HostDiagnosis:
        """If certificates are a reason to refuse, also say why they cannot be issued again."""
        # A renewal that has begun is not refused. It postpones the restarts that are no longer safe.
        if self.run.request.renew_certificates and not self._recorded():
            diagnosis = diagnosis.refused(self._check_renewal(diagnosis))
        diagnosis = super().conclude(diagnosis)
        kept = [name for name, facts in self.run.reached.items() if is_renewed(facts) and rules.needs_restart(facts)]
        if diagnosis.rollback and kept:
            left = f"etcd may still use the old certificates on {', '.join(kept)}. Restart it, one host at a time."
            diagnosis = diagnosis.with_plan(replace(diagnosis.rollback, left=(*diagnosis.rollback.left, left)))
        blamed = [problem.host for problem in diagnosis.problems if problem.code in (*self.corrects, _WRITING)]
        for name in blamed:
            if name in self.run.reached:
                diagnosis = diagnosis.refused(self._explain_not_replaced(self.run.reached[name]))
        return diagnosis

    def _explain_not_replaced(self, facts: HostFacts) -> list[Problem]:
        # If a wrong clock makes the dates look wrong, the operator has to correct the clock, and needs no CA.
        wrong_clock = [problem for problem in check_certificates(facts) if problem in check_clock(facts)]
        return wrong_clock or rules.check_can_replace(facts, self.run.reached)

    def _serving_renewals(self, diagnosis: HostDiagnosis) -> tuple[str, ...]:
        """Return the members that get new certificates while they serve. If quorum is lost, there is none to keep."""
        if diagnosis.verdict is Verdict.LOST:
            return ()
        return tuple(name for name in _expiring_hosts(self.work) if name in (*diagnosis.members, *diagnosis.to_start))

    def find_optional(self, diagnosis: HostDiagnosis) -> list[str]:
        """Return the hosts whose present certificates work."""
        reached = self.run.reached
        # Their files may be right, but their processes have yet to read them.
        unresponsive = unresponsive_members(diagnosis, reached)
        optional = []
        for name, facts in reached.items():
            if name not in self.work.hosts or name in unresponsive:
                continue
            if not (
                rules.find_faults(facts, reached) or find_outdated_kinds(facts) or _may_have_wrong_client_key(facts)
            ):
                optional.append(name)
        return optional

    def find_postponed(self, diagnosis: HostDiagnosis) -> list[str]:
        """Return the members whose renewal a resumed run does not continue."""
        if not self._recorded():
            return []  # `_check_renewal` refuses a new renewal instead.
        reached = self.run.reached
        renewed = [name for name in self.find_optional(diagnosis) if name in _expiring_hosts(self.work)]
        changes_members = diagnosis.verdict is Verdict.LOST or diagnosis.joiners or diagnosis.removals
        if changes_members or is_alarmed(self.run):
            return renewed  # It may fail again, and would then block the steps that end the outage.
        restarted = [name for name in renewed if rules.needs_restart(reached[name])]
        if diagnosis.to_start or diagnosis.missing:
            return restarted  # The cluster is not whole, so any restart could cost the quorum.
        return [name for name in restarted if not would_restart_unchanged(reached[name])]

    def advise_finishing(self, work: RepairWork) -> str:
        renewed = _expiring_hosts(work)
        if not renewed:
            return ""
        # A new renewal would find their files in order, although etcd may still use the old ones.
        installed = [facts for name, facts in self.run.reached.items() if name in renewed and facts.issuing.placed]
        stale = ", ".join(facts.name for facts in installed if rules.needs_restart(facts))
        restart = f"restart etcd on {stale}, one host at a time, and " if stale else ""
        return f"{restart}run:\n  {invocation.plain('recovery', renew_certificates=True)}"

    @classmethod
    def issued_late(cls, roles: Roles) -> set[str]:
        """Return the hosts outside the cluster that get certificates. They can wait until the cluster accepts writes."""
        hosts = {*hosts_with_faults(roles.diagnosis, roles.reached), *roles.hosts(Role.NEEDS_CERTIFICATES)}
        return hosts.intersection(roles.diagnosis.others)

    def _check_renewal(self, diagnosis: HostDiagnosis) -> Iterator[Problem]:
        """Yield why a requested renewal must not begin."""
        reached = self.run.reached
        expiring = _expiring_hosts(self.work)
        wrong_clocks = []
        for name in diagnosis.members:
            if configured_kinds(reached[name]):
                wrong_clocks += check_clock(reached[name])
        if wrong_clocks:
            yield from wrong_clocks
            return  # Every check below depends on the date.
        for name in diagnosis.members:
            yield from rules.check_ca_lasts(reached[name], CERTIFICATE_DAYS, reached)
            if not expiring:
                # The run would report success without renewing anything. If it has work, these must not block that.
                yield from rules.check_foreign_expiring(reached[name], CERTIFICATE_DAYS)
        if not expiring:
            return
        # The pending repair has turned the verdict of a healthy cluster into UNFINISHED.
        if diagnosis.verdict is not Verdict.UNFINISHED or diagnosis.to_start or diagnosis.joiners or diagnosis.removals:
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

    def _orders(self, diagnosis: HostDiagnosis) -> tuple[CertificateOrder, ...]:
        """Return all orders of the run, beginning with those of the hosts that join or have a new address."""
        run = self.run
        if diagnosis.survivor not in run.reached:
            return ()  # The diagnosis has found no member to keep.
        orders = rules.add_renewals(run.orders(), run.reached, self.work.hosts, run.client_names, self._days)
        return tuple(orders[name] for name in dict.fromkeys((*run.certified_hosts, *orders)) if name in orders)

    def obstacles(self, diagnosis: HostDiagnosis) -> Iterator[Problem]:
        """Yield why the certificates cannot be issued, and what would still be wrong with them."""
        reached = self.run.reached
        orders = diagnosis.plan(Renewal).orders
        # Such a host stays fenced, so neither its certificates nor its clock concern the members.
        outside = set(diagnosis.others) - set(diagnosis.joiners)
        for order in orders:
            # A problem of a join only leaves that host out.
            if order.is_renewal and order.host not in outside:
                yield from (problem for problem in order.problems if problem.host not in outside)
        for name in self.work.hosts:
            if name in outside:
                continue
            facts = reached[name]
            # Whatever gets a new certificate in this run, for any reason, is no obstacle.
            replaced = rules.kinds_to_replace(facts, reached)
            if facts.move:
                replaced.update(facts.move.certificates)
            for order in orders:
                if order.host == name:
                    replaced.update(order.kinds)
            yield from facts.certificates.problems(facts.conf, facts.machine.time, but=replaced & set(PAIRS), host=name)

    def findings(self) -> Iterator[Problem]:
        reached = self.run.reached
        for name in self.work.hosts:
            if name not in reached:
                continue  # The marker may name a host that has become unreachable.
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
            summaries = [fault.summary for fault in faults if fault.host == name]
            yield "Fault", f"{name}. {' '.join(summaries)}"
        diagnosis = self.run.current_diagnosis
        running = list(
            dict.fromkeys((*unresponsive_members(diagnosis, self.run.reached), *expiring_members(diagnosis)))
        )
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
        """Return the warning that the restarts interrupt writes; empty if they do not."""
        diagnosis = self.run.current_diagnosis
        # This comes first, because `_has_quorum_without_restarted` does not count the restarts of a renewal.
        if self._serving_renewals(diagnosis) and not can_spare_a_member(self.run, Moment.AFTER_STARTS):
            return PAUSE_NOTICE
        if diagnosis.down and not self._has_running_majority():
            return ""  # There is no quorum, and so no writes to interrupt.
        if self._has_quorum_without_restarted():
            return ""
        if not can_spare_a_member(self.run, Moment.AFTER_STARTS):
            return PAUSE_NOTICE
        if self.with_old_peer_certificate():
            return "Writes may pause, because no member can connect to one that still uses a faulty peer certificate."
        return ""

    def _has_quorum_without_restarted(self) -> bool:
        """Return whether the members that serve, and need no restart, are enough for a quorum."""
        diagnosis = self.run.current_diagnosis
        if diagnosis.down:
            return False  # No member is known to serve.
        member_list = self.run.reached[diagnosis.survivor].api.members
        if member_list is None:
            return False  # The size of a quorum is unknown.
        untouched = set(diagnosis.members) - set(rules.find_outdated(self.run.reached))
        return len(untouched) >= member_list.quorum

    def with_old_peer_certificate(self) -> set[str]:
        """Return the running members that use a faulty peer certificate until they restart."""
        reached = self.run.reached
        # Once the file has been replaced, only the marker remembers that it was faulty.
        faulty = {*dict(self.work.details), *self.details()}
        running = unresponsive_members(self.run.current_diagnosis, reached)
        return {name for name in running if name in faulty and rules.needs_restart(reached[name])}

    def can_start_others_first(self) -> bool:
        """Return whether the stopped members can start before the restarts, in order to keep a quorum.

        Unless a quorum is known to exist, they must not hold an election without a member that may have the newest WAL.
        """
        if not self.run.current_diagnosis.down:
            return True  # A quorum responds, and the started members follow its leader.
        if not self._has_running_majority():
            return False  # There is no quorum to keep.
        # The started members could not connect to such a member, and would hold the election without it.
        return not self.with_old_peer_certificate()

    def can_serve_after_restart(self, name: str) -> bool:
        """Return whether this member will find a quorum, in which case it must serve before the next one stops.

        It may find none while a member that restarts later still uses a faulty peer certificate.
        """
        is_down = self.run.current_diagnosis.down
        if not is_down:
            if self._has_quorum_without_restarted():
                return True
            if not rules.find_outdated(self.run.reached):
                return True  # No member of the serving quorum uses an old CA, so they all accept this one.
        hosts = self.run.inventory.host_names
        later = hosts[hosts.index(name) + 1 :]
        if self.with_old_peer_certificate().intersection(later):
            return False  # The run would wait for a quorum that only its own next restart can bring.
        if is_down:
            return self._has_running_majority()  # Otherwise there is no quorum until the stopped members start.
        return True

    def _has_running_majority(self) -> bool:
        """Return whether enough members are running for a quorum, if none of them can be queried."""
        reached = self.run.reached
        running = [reached[name] for name in self.run.current_diagnosis.members if not is_stopped(reached[name])]
        on_disk = [facts.data for facts in running if facts.data]
        if any(data.busy for data in on_disk):  # The writes hide the member list, but show that there is a quorum.
            return True
        # A member that lags may have an outdated member list.
        newest = max(on_disk, key=lambda data: data.last or (0, 0))
        voters = voter_ids_of(newest.members)
        return sum(data.node_id in voters for data in on_disk) >= quorum_of(len(voters))

    def is_past_no_return(self) -> bool:
        """Return whether a member serves, or has served, with new certificates. The old ones would take it down again."""
        if self._only_renews:
            return False
        reached = self.run.reached
        for name, facts in reached.items():
            if name not in self.work.hosts:
                continue
            if find_outdated_kinds(facts):
                continue  # Its process still uses the old files.
            # The requests are removed only after the member has responded, so without them it has served before.
            has_served = facts.api.is_healthy or not facts.issuing.there
            if not has_served:
                continue
            # While anything is left to replace, it has served with its old certificates.
            if not rules.kinds_to_replace(facts, reached, self._days):
                return True
        return False


def _is_refused_only_for_writes(diagnosis: HostDiagnosis, work: RepairWork) -> bool:
    """Return whether the only problem is that members write without responding, and their certificates explain that."""
    if not diagnosis.problems:
        return False
    # The diagnosis of a hidden quorum drops all problems, so any other reason to refuse would be lost.
    return all(problem.code == _WRITING and problem.host in work.hosts for problem in diagnosis.problems)


def _may_have_wrong_client_key(facts: HostFacts) -> bool:
    """Return whether an installation of client certificates was interrupted. The survey does not read their keys."""
    return not begun_kinds(facts).isdisjoint(CLIENTS)


def _repaired_hosts(diagnosis: HostDiagnosis) -> list[str]:
    hosts: list[str] = []
    for work in diagnosis.repairs:
        if work.name == REPAIR:
            hosts += work.hosts
    return hosts


def _expiring_hosts(work: RepairWork) -> tuple[str, ...]:
    return tuple(name for name in work.hosts if EXPIRING + name in dict(work.details))


def expiring_members(diagnosis: HostDiagnosis) -> tuple[str, ...]:
    """Return the members whose certificates are renewed before they expire."""
    return diagnosis.plan(Renewal).expiring


def hosts_with_faults(diagnosis: HostDiagnosis, reached: Mapping[str, HostFacts]) -> list[str]:
    """Return the repair's hosts, without the members whose certificates work and only have to be renewed."""
    expiring = diagnosis.plan(Renewal).expiring
    return [
        name for name in _repaired_hosts(diagnosis) if name not in expiring or rules.find_faults(reached[name], reached)
    ]


def unresponsive_members(diagnosis: HostDiagnosis, reached: Mapping[str, HostFacts]) -> list[str]:
    """Return the members that are running, and are expected to respond once they have their new certificates."""
    hosts = _repaired_hosts(diagnosis)
    return [name for name in hosts if name in diagnosis.to_start and not is_stopped(reached[name])]
