"""Conditions that prevent any verdict, whatever the members' data says. The run stops before it changes anything."""

from collections.abc import Iterator, Sequence

from requorum.common.parsing.secrets import redact_value
from requorum.common.problems import ETCD_GUIDE, Problem
from requorum.common.wording import command, lines
from requorum.etcd.config.values import split_urls
from requorum.etcd.versions import release_of
from requorum.hosts.diagnosis.hazards.other_process import find_other_processes, other_processes
from requorum.hosts.diagnosis.preflight.authentication import denial
from requorum.hosts.facts.client_host import AnyFacts
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.member_process import member_processes
from requorum.hosts.facts.state.v2_api import MANUAL_V2_ADVICE
from requorum.inventory import Inventory, match_host_name

_ACCESS_SETTINGS = (
    "advertise-client-urls", "listen-client-urls", "cert-file", "trusted-ca-file", "peer-cert-file", "client-cert-auth",
)  # fmt: skip


def find_blockers(reached: Sequence[HostFacts], inventory: Inventory) -> list[Problem]:
    problems = duplicate_machines(reached, (), inventory.all_names)
    for facts in reached:
        problems += [*_unsupported(facts, inventory), *_unreliable_settings(facts), *check_process_is_current(facts)]
    return problems


def duplicate_machines(hosts: Sequence[AnyFacts], earlier: Sequence[AnyFacts], names: Sequence[str]) -> list[Problem]:
    """Return the hosts whose address leads to the wrong machine.

    They are also compared with `earlier`, which were already checked. `names` are those of all hosts of the inventory.
    """
    problems = []
    # One machine would get two roles, so the survivor's data could be moved aside as that of a joiner.
    for position, facts in enumerate(hosts):
        for other in (*earlier, *hosts[:position]):
            if other.machine.identity != facts.machine.identity:
                continue
            hostname = facts.machine.hostname
            summary = f"{other.name} and {facts.name} lead to the same machine, whose host name is {hostname}."
            remedy = f"Correct the address of {other.name} or {facts.name} in the inventory or in ssh_config."
            problems.append(Problem("duplicate-machine", "", summary, remedy))
    # With swapped addresses, a decision about one host would hit another. An unrelated host name is no sign of that.
    for facts in hosts:
        owner = match_host_name(facts.machine.hostname, names)
        if owner in ("", facts.name):
            continue
        both = " and ".join(sorted((facts.name, owner)))
        summary = f"Its address leads to a machine whose host name is {facts.machine.hostname}."
        remedy = f"Check whether the addresses of {both} are swapped, and correct them in the inventory."
        problems.append(Problem("hostname-mismatch", facts.name, summary, remedy))
    return problems


def _unsupported(facts: HostFacts, inventory: Inventory) -> Iterator[Problem]:
    # The inventory describes other hosts or was copied, so it is unclear whose recovery this is.
    if facts.marker is not None and facts.marker.cluster != inventory.cluster:
        other = facts.marker.cluster
        yield Problem(
            "marker-of-other-cluster",
            facts.name,
            f"Its recovery marker belongs to cluster {other}, but the inventory describes {inventory.cluster}.",
            f"Use the inventory of {other}. If this is the same cluster under another name, set `cluster: {other}`.",
        )
    release = release_of(facts.machine.etcd_version)
    if release and release < (3, 0):  # An unknown version is not an old one.
        summary = f"etcd is version {facts.machine.etcd_version}, which has only the v2 API."
        yield Problem("etcd-v2-only", facts.name, summary, MANUAL_V2_ADVICE)
    if facts.api.denied:  # The member may be serving, and would be taken for one that is down.
        yield denial(facts, inventory.etcd.auth, facts.api.error)


def _unreliable_settings(facts: HostFacts) -> Iterator[Problem]:
    """Yield a problem if the settings that were read may not say where the member's data, names and certificates are."""
    conf = facts.conf
    # Intact data would appear to be gone, and another member could be forced.
    if not conf.data_dir and not facts.processes:
        yield Problem(
            "data-dir-unset",
            facts.name,
            f"{conf.place} does not set {conf.spell('data-dir')}, and no running etcd shows the data directory.",
            lines(
                f"Set {conf.locate('data-dir')} to the directory that contains `member`, or will contain it.",
                "That is usually /var/lib/etcd. This shows how etcd is started:",
                command(facts.advisor.definition_command(facts)),
            ),
        )
    yield from find_other_processes(facts)
    yield from _overridden_settings(facts)


def _overridden_settings(facts: HostFacts) -> Iterator[Problem]:
    conf = facts.conf
    unread: list[str] = []
    # If the source includes etcd's command, flags and further files are among the settings already.
    if not conf.launch:
        unread += facts.unit.overrides
        unread += [f"{flag} in ExecStart" for flag in facts.unit.overriding_flags]
    running = []
    used_directory = ""
    for process in facts.processes:
        # A second etcd has its own problem. The advice below would point the member at that etcd's data.
        if not process.uses_data_of(conf) and process not in other_processes(facts):
            configured = conf.data_dir or "none"
            used_directory = process.data_dir
            running.append(f"process {process.pid} has data directory {process.data_dir}, the file has {configured}")
    if not unread and not running:
        return

    remedies = []
    if unread:
        remedies.append(f"Requorum cannot read settings that are given in this way. Follow {ETCD_GUIDE}.")
    if running:
        restart = (
            "That restarts etcd, so do it on one host at a time."
            if facts.advisor.restarts_on_edit
            else "Do not restart etcd."
        )
        remedies.append(
            f"If that process is the member, set {conf.locate('data-dir')} to {used_directory}, so that its next start "
            f"finds its data. {restart}\nIf it is not a member of this cluster, stop it instead."
        )
    summary = f"etcd is started with settings that differ from {conf.place}: {'; '.join([*unread, *running])}."
    yield Problem("settings-overridden", facts.name, summary, lines(*remedies))


def check_process_is_current(facts: HostFacts) -> list[Problem]:
    """Return a problem if a member that does not respond was started with other access settings than its files have.

    Requorum queries a member with the URLs and certificates in its files. If the process still has others, a member that
    serves in a quorum looks as if it did not respond, and the cluster as if it had to be forced.
    """
    if not facts.advisor.edits_settings:
        return []  # Its settings were taken from the process.
    if facts.conf.launch is None:
        return []  # The settings do not include etcd's command, so they cannot be compared with a process.
    if facts.move:
        return []  # The survey has put the new address into the settings, so they are expected to differ.
    if facts.api.status is not None:
        return []  # It responds, so the settings are good enough to query it.
    if facts.unit.active != "active":
        return []  # An etcd that is still starting, or is stopping, does not serve under any settings.
    differences = _find_unapplied_settings(facts)
    if not differences:
        return []
    summary = (
        f"etcd does not respond, and its settings have changed since it started: {'; '.join(differences)}. "
        "It may still be serving in a quorum."
    )
    remedy = lines(
        "If the running process is right, put its values back and leave it running.",
        "If the files are right, restart etcd, on one host at a time:",
        command(facts.advisor.restart_command(facts)),
    )
    return [Problem("settings-not-applied", facts.name, summary, remedy)]


def _find_unapplied_settings(facts: HostFacts) -> list[str]:
    conf = facts.conf
    differences = []
    for process in member_processes(facts):
        if not process.has_arguments or process.config_file:
            continue  # The process does not show its settings, so every one of them would seem to differ.
        for name in _ACCESS_SETTINGS:
            if split_urls(process.setting(name)) != split_urls(conf.get(name)):
                configured = redact_value(conf.get(name)) or "not set"
                running = redact_value(process.setting(name)) or "none"
                differences.append(f"{conf.locate(name)} is {configured}, but process {process.pid} has {running}")
    return differences
