"""What is left to the operator where Requorum changes only data."""

from collections.abc import Sequence

from requorum.common import bundle
from requorum.etcd.config.editable import DISCOVERY_SETTINGS
from requorum.hosts.diagnosis.advice import describe_values
from requorum.hosts.diagnosis.wording import names_of
from requorum.hosts.facts.host import HostFacts

_GUIDE = "docs/guides/data-only.md"


def unchanged_settings_tasks(members: Sequence[HostFacts], *, is_complete: bool) -> list[str]:
    """Return the edits without which a member would start wrongly after a later loss of its data.

    Args:
        members: The hosts that end as members.
        is_complete: No member is missing from them, or is to join later. Only then is the right list known.
    """
    pairs = []
    for facts in members:
        pairs += [(facts.conf.name, url) for url in facts.conf.peer_urls]
    hosts_by_task: dict[str, list[HostFacts]] = {}
    for facts in members:
        conf = facts.conf
        edit: dict[str, str | None] = {}
        risk = "start with an outdated member list"
        if is_complete and set(conf.initial_cluster) != set(pairs):
            edit["initial-cluster"] = ",".join(map("=".join, pairs))
            # etcd refuses to start with both a list and discovery.
            for setting in DISCOVERY_SETTINGS:
                if conf.get(setting):
                    edit[setting] = None
        if conf.get("initial-cluster-state") != "existing":
            edit["initial-cluster-state"] = "existing"
            risk = "bootstrap an empty cluster"
        if edit and not facts.advisor.edits_settings:  # Elsewhere the recovery makes these edits itself.
            task = f"If it ever loses its data, etcd may {risk}. At a quiet time, {describe_values(facts, edit)}."
            hosts_by_task.setdefault(task, []).append(facts)
    return [f"{names_of(hosts)}: {task} See {bundle.shown(_GUIDE)}." for task, hosts in hosts_by_task.items()]
