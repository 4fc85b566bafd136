"""The hosts that a check is meant for but cannot read. It is reported as skipped there. No I/O."""

from __future__ import annotations

from collections.abc import Collection

from requorum.diagnosis.verdict import Verdict
from requorum.engine.roles import Role
from requorum.engine.run import Run

UNREACHABLE = "the host is unreachable"


def unreadable_hosts(run: Run, role: str) -> dict[str, str]:
    """Return the hosts that lack a role only because the survey could not read them, each with the reason."""
    inventory, present = run.inventory, run.hosts(role)
    meant: Collection[str] = ()
    reason = "its member is not healthy"
    if role in (Role.REACHED, Role.MEMBERS):
        meant = inventory.host_names
    elif role == Role.CLIENT_HOSTS:
        meant = inventory.client_host_names
    elif role == Role.MASTERS:
        unlisted = [name for name, facts in run.reached.items() if facts.machine.is_master]
        meant = [*(name for name in inventory.master_names if name not in run.all_reached), *unlisted]
        reason = "this master is not listed under `masters:` in the inventory"
    elif role == Role.FLANNEL:
        nodes = [host.name for host in inventory.nodes.hosts] if inventory.nodes else []
        meant = [name for name in (inventory.all_names if present else nodes) if name not in run.all_reached]
    elif role == Role.V2_SURVIVOR and not present:
        enabled = [name for name, facts in run.reached.items() if facts.enables_v2]
        survivor = run.current_diagnosis.survivor
        meant = [survivor] if survivor in enabled else enabled[:1]
        reason = "the member through which Requorum compares them does not serve the v2 API"
    return {name: reason if name in run.all_reached else UNREACHABLE for name in meant if name not in present}


def missing_quorum(run: Run, when: Collection[Verdict]) -> str:
    """Return why a check that is meant for a healthy cluster cannot run under this verdict; empty if that is not so."""
    verdict = run.current_diagnosis.verdict
    if verdict in when or Verdict.HEALTHY not in when:
        return ""
    has_healthy_member = any(facts.api.is_healthy for facts in run.reached.values())
    return f"the verdict is {verdict.value}" if has_healthy_member else "no member is healthy"
