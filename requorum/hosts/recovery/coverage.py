"""The hosts that a check is meant for but cannot read. It is reported as skipped there. No I/O."""

from collections.abc import Callable, Collection

from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.without_member import NO_MEMBER, hosts_without_member
from requorum.hosts.recovery.fixtures.cluster import Cluster
from requorum.hosts.recovery.roles import Role
from requorum.hosts.recovery.run import Run
from requorum.plugin.steps.step import NOT_COMPARED
from requorum.run.unknown import UnreachableHost
from requorum.run.verdict import Verdict

UNREACHABLE = "the host is unreachable"


def unreadable_hosts(run: Run, role: str) -> dict[str, str]:
    """Return the hosts that lack a role only because the survey could not read them, each with the reason."""
    inventory, present = run.inventory, run.hosts(role)
    meant: Collection[str] = ()
    reasons: dict[str, str] = {}
    reason = "its member is not healthy"
    if role in (Role.REACHED, Role.MEMBERS):
        meant = inventory.host_names
    elif role == Role.CLIENT_HOSTS:
        meant = inventory.client_host_names
    elif role == Role.MASTERS:
        masters = [name for name, facts in run.reached.items() if facts.machine.is_master]
        unlisted = [name for name in masters if name not in inventory.master_names]
        reasons = dict.fromkeys(unlisted, "this master is not listed under `masters:` in the inventory")
        meant = [name for name in inventory.master_names if name not in run.hosts(Role.KUBERNETES)]
        reason = "no master was found on the host"
    elif role == Role.KUBERNETES and present:
        meant = [name for name in inventory.master_names or inventory.host_names if name not in run.all_reached]
    elif role == Role.FLANNEL:
        nodes = [host.name for host in inventory.nodes]
        meant = [name for name in (inventory.all_names if present else nodes) if name not in run.all_reached]
    elif role == Role.V2_SURVIVOR and not present:
        enabled = [name for name, facts in run.reached.items() if facts.enables_v2]
        survivor = run.current_diagnosis.survivor
        meant = [survivor] if survivor in enabled else enabled[:1]
        reason = f"{NOT_COMPARED} The member through which Requorum compares them does not serve the v2 API."
    for name in meant:
        facts = run.all_hosts.get(name)
        if name in run.all_reached:
            reasons[name] = reason
        elif isinstance(facts, UnreachableHost) and facts.alive:
            reasons[name] = f"the host {facts.responder}, but could not be surveyed"
        else:
            reasons[name] = UNREACHABLE
    reasons |= {name: f"the host {NO_MEMBER}" for name in hosts_without_member(run.survey) if name in meant}
    return {name: why for name, why in reasons.items() if name not in present}


def missing_quorum(run: Run, when: Collection[Verdict]) -> str:
    """Return why a check that is meant for a healthy cluster cannot run under this verdict; empty if that is not so."""
    diagnosis = run.current_diagnosis
    if Verdict.HEALTHY not in when or (diagnosis.verdict in when and (Verdict.LOST in when or not diagnosis.down)):
        return ""
    if any(facts.api.is_healthy for facts in run.reached.values()):
        return f"the verdict is {diagnosis.verdict.value}"
    has_asked_all = len(run.reached) == len(run.survey) and not any(facts.api.denied for facts in run.reached.values())
    return "no member is healthy" if has_asked_all else "no member is known to be healthy"


def describe_left_out(cluster: Cluster, was_read: Callable[[HostFacts], object] = lambda facts: True) -> str:
    """Return which etcd hosts a comparison had to leave out: the unreachable ones, and those that fail `was_read`."""
    run = cluster.run
    names = [name for name in run.inventory.host_names if name not in run.reached or not was_read(run.reached[name])]
    return f"{', '.join(names)} could not be included" if names else ""
