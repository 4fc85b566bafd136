"""The edits that the operator has to make where Requorum changes only data.

Invariant: following the advice starts no member that is not serving now, and deletes no volume.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from shlex import quote

from requorum.common import bundle
from requorum.common.problems import Problem
from requorum.common.wording import RERUN, command, lines
from requorum.etcd.config.editable import DISCOVERY_SETTINGS
from requorum.etcd.config.model import EtcdConfig
from requorum.hosts.diagnosis.hazards.deleted_data import process_with_detached_files
from requorum.hosts.diagnosis.wording import names_of
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.machine.process import FORCE_FLAG
from requorum.hosts.launchers.advice import chain, stop_and_reload_command
from requorum.hosts.launchers.facts.observed import Launcher, launcher_of

Edit = Mapping[str, str | None]
"""The new value of each setting, or None to remove it."""

_GUIDE = "docs/guides/data-only.md"
_ONE_AT_A_TIME = "Wait until it serves before you change another member. Writes pause if the quorum needs this one."


def describe_edit(facts: HostFacts, edit: Edit) -> str:
    """Return how the operator changes a member's settings, so that the next run observes the new values."""
    conf = facts.conf
    launcher = launcher_of(conf)
    if process_with_detached_files(facts):
        return "Do not stop etcd or change its settings yet, because its data exists only in open files."
    change = _describe_values(conf, edit)
    places = dict.fromkeys(conf.source.place_of(conf.settings.get(setting)) for setting in edit)
    instruction = f"In {' and '.join(places)}, {change}."
    if launcher is None or conf.launch is None:
        return f"{instruction} {RERUN}"  # It is unknown how etcd is started, so there is no command to offer.
    # A container keeps the flags and variables with which it was created, so a restart would not apply the edit.
    if launcher.reuses_container and not _is_in_files(conf, edit):
        return lines(_describe_new_container(facts, launcher, conf.launch.container, change), RERUN)
    if launcher.is_lost_on_stop:
        return f"{instruction} Do not stop the container, which has --rm, until the inventory has its `start_command`."
    stop = lines(f"{instruction} Then stop etcd:", command(stop_and_reload_command(facts, launcher)))
    if facts.processes and not launcher.engine:  # A supervisor may signal only the script that has started etcd.
        stop = lines(stop, "If its process is left behind, end it with SIGTERM.")
    if not facts.api.is_healthy:
        # Only the next diagnosis can tell whether this member is safe to start. That run can read a configuration file,
        # but it has no process from which to read flags and variables.
        inventory_entry = "" if conf.launch.config_file else _describe_inventory_entry(edit)
        return lines(stop, "Leave it stopped.", inventory_entry, RERUN)
    if launcher.has_operators_commands:  # The present start command may itself have the old value.
        return lines(stop, f"Start it again with the edited settings. {_ONE_AT_A_TIME} {RERUN}")
    return lines(stop, "Start it again:", command(launcher.start), f"{_ONE_AT_A_TIME} {RERUN}")


def _is_in_files(conf: EtcdConfig, edit: Edit) -> bool:
    """Return whether the settings are in files of the host, which even a container reads at each start."""
    return bool(conf.launch and conf.launch.config_file) or all(map(conf.line_of, edit))


def _describe_values(conf: EtcdConfig, edit: Edit) -> str:
    phrases = []
    for setting, value in edit.items():
        name = conf.spell(setting)
        if value is None:
            phrases.append(f"remove `{name}`")
        elif conf.launch and conf.launch.config_file:
            phrases.append(f"set `{setting}: {value}`")
        elif name == setting:  # Its spelling was not observed.
            phrases.append(f"set `{setting}` to `{value}` (as a flag or a variable, but never both)")
        else:
            phrases.append(f"set `{name}={quote(value)}`")
    return " and ".join(phrases)


def _describe_new_container(facts: HostFacts, launcher: Launcher, name: str, change: str) -> str:
    """Return how to replace a container with one that has other settings.

    The new container is created first, because a stop may delete an anonymous volume that no other one uses.
    """
    engine = launcher.engine
    current = quote(name)
    new = quote(f"{name}-new")
    old = quote(f"{name}-old-{facts.machine.time:%Y%m%d-%H%M%S}")
    # The first command fails if the new container does not exist, so that the old one is not stopped too early.
    swap = [f"{engine} inspect -f '{{{{.Name}}}}' {new}", launcher.stop]
    note = ""
    if launcher.restart_policy not in ("", "no"):  # Otherwise the engine may start both after a reboot.
        swap.insert(1, f"{engine} update --restart=no {current}")
        if engine == "podman":
            note = (
                "`podman update --restart` needs Podman 5.1. With an older one, leave that part out, and afterwards run "
                f"`podman rm {old}`, so that a reboot cannot start both."
            )
    if not launcher.is_lost_on_stop:  # With --rm, the stop has already removed the old container.
        swap.append(f"{engine} rename {current} {old}")
    swap.append(f"{engine} rename {new} {current}")
    if facts.api.is_healthy:
        swap.append(launcher.start)
    return lines(
        f"Create a second container from the command that created {name}. In that command, {change}. "
        f"Replace `{engine} run` with `{engine} create --name {new} --volumes-from {current}`, "
        "and leave out -d, --rm, the old name and the volumes. Keep the same image.",
        "Then put it in the place of the old container:",
        command(chain(*swap)),
        note,
        _ONE_AT_A_TIME if facts.api.is_healthy else "Do not start it.",
    )


def _describe_inventory_entry(edit: Edit) -> str:
    entries = []
    for setting, value in edit.items():
        unset = "false" if setting == FORCE_FLAG else ""
        entries.append(f'{setting}: "{value or unset}"')
    return lines(
        "A stopped etcd may not show the edit. Add this to the host's entry in the inventory until etcd runs again:",
        command(f"settings: {{{', '.join(entries)}}}"),
    )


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
            task = f"If it ever loses its data, etcd may {risk}. At a quiet time, {_describe_values(conf, edit)}."
            hosts_by_task.setdefault(task, []).append(facts)
    return [f"{names_of(hosts)}: {task} See {bundle.shown(_GUIDE)}." for task, hosts in hosts_by_task.items()]


def check_runbook_knows_runtime(hosts: Iterable[HostFacts]) -> list[Problem]:
    """Return a problem if a site's copy of an earlier runbook would try to edit settings that were only observed."""
    observed = [facts for facts in hosts if not facts.advisor.edits_settings]
    # The step that forces a copy of the data shows that a runbook can do without editing settings.
    if not observed or bundle.has_step_function("test_force_copy"):
        return []
    summary = f"Requorum cannot edit etcd's settings on {names_of(observed)}, and this runbook's steps depend on that."
    remedy = "Use the runbook of this version of Requorum, or merge its changes into your copy."
    return [Problem("runbook-outdated", "", summary, remedy)]
