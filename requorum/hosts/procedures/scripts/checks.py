"""What the steps need from this subject. A host that starts a plain etcd imports nothing else of it."""

import re

from requorum.common.problems import Problem
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.recovery.fixtures.cluster import Cluster
from requorum.hosts.recovery.roles import Role
from requorum.hosts.runtimes.registry import runtime_of
from requorum.run.change import Change
lazy from requorum.hosts.procedures.scripts.facts import LauncherScripts

_HOOK = re.compile(r"(?m)^[ \t]*Exec(StartPre|StartPost|Stop\w*)[ \t]*=")


def check_launcher_scripts(cluster: Cluster, facts: HostFacts) -> list[Problem]:
    """Return a problem if a script that starts etcd on this host could delete data or change members. Raises RemoteError."""
    has_script = any(text.startswith("#!") or _HOOK.search(text) for text in facts.conf.texts.values())
    if facts.advisor.edits_settings and not (facts.image or has_script):
        return []
    keeps_data = facts.has_data and facts.name not in cluster.diagnosis.others
    is_restored = facts.name in cluster.run.hosts(Role.RESTORED)
    scripts = _scripts_of(cluster, facts)
    problems = scripts.problems(starts_on_data=keeps_data or is_restored)
    new_members = () if cluster.is_outage_assumed else cluster.run.hosts(Role.NEW_MEMBERS)
    shares_image = facts.image and any(cluster.run.reached[name].image == facts.image for name in new_members)
    if facts.name in new_members:
        problems += scripts.join_problems()
    elif shares_image and facts.advisor.has_own_unit and facts.name == cluster.diagnosis.survivor:
        problems += scripts.image_join_problems()  # A stopped joiner may have no container in which to read the image.
    return problems


def try_fence(cluster: Cluster, facts: HostFacts) -> list[Change]:
    """Return the trial of a host's fence; nothing if its launcher starts etcd directly. Raises RemoteError."""
    scripts = _scripts_of(cluster, facts)
    return [] if scripts.starts_etcd_directly else runtime_of(facts).try_fence(facts, scripts.description)


def _scripts_of(cluster: Cluster, facts: HostFacts) -> LauncherScripts:
    harmless = cluster.run.inventory.host(facts.name).launching.harmless_scripts
    return LauncherScripts(cluster.run.remotes[facts.name], facts, harmless)
