"""How an operator edits etcd's settings, and starts, stops or restarts it, under the host's launcher. No I/O.

Invariant: following the advice starts no member that lacks its data, and deletes no volume. It restarts serving members
only one at a time, although a screen merges the same advice for several hosts.

Take every such remedy from here, instead of writing a command:

    advise_edit(facts, {"listen-peer-urls": "https://192.0.2.1:2380"})  # set a value
    advise_edit(facts, {"force-new-cluster": None})  # remove a setting
    advise_edit(facts, {"initial-cluster": members}, needs_restart=False)  # it matters only at a later start
    advise_change(facts, "Remove the quotes.", path)  # an edit that is no new value
    advise_restart(facts), advise_start(facts), advise_stop(facts)

Each returns whole sentences, with every command on a line of its own. The commands come from `HostFacts.advisor`.
"""

import posixpath
from collections.abc import Iterable, Mapping

from requorum.common import invocation
from requorum.common.shell import quote, sh
from requorum.common.wording import RERUN, command, lines
from requorum.etcd.api.responses import Member
from requorum.etcd.config.model import FORCE_FLAG, EtcdConfig
from requorum.etcd.config.quadlet import is_container_file
from requorum.etcd.storage.data_dir import FENCE_NAME
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.member_process import process_with_detached_files
from requorum.hosts.launchers.facts.observed import Launcher, launcher_of
from requorum.hosts.launchers.kinds.registry import kind_of

Edit = Mapping[str, str | None]
"""The new value of each setting, or None to remove it."""

_WAIT = "Wait until it serves before you change another member. Writes may pause if the quorum needs this one."
_ONLY_OPEN_FILES = "Do not stop etcd or change its settings yet, because its data exists only in open files."


def advise_edit(facts: HostFacts, edit: Edit, *, needs_restart: bool = True, place: str = "") -> str:
    """Return how the operator changes a member's settings, and makes its launcher use them.

    A stopped member stays stopped, because only the next diagnosis can tell whether it is safe to start.

    Args:
        needs_restart: A running etcd has to get the new values. Some launchers restart it even if it does not.
        place: Where to edit, if the settings do not show that.
    """
    if process_with_detached_files(facts):
        return _ONLY_OPEN_FILES
    place = place or " and ".join(dict.fromkeys(_place_of(facts, setting) for setting in edit))
    instruction = f"In {place}, {describe_values(facts, edit)}."
    if launcher := launcher_of(facts.conf):
        return _advise_observed_edit(facts, launcher, edit, instruction)
    return advise_change(facts, instruction, place, needs_restart=needs_restart)


def advise_change(facts: HostFacts, instruction: str, place: str, *, needs_restart: bool = True) -> str:
    """Return an instruction to edit etcd's definition in `place`, with the way to apply it. Prefer `advise_edit`."""
    if process_with_detached_files(facts):
        return _ONLY_OPEN_FILES
    conf, advisor, runtime = facts.conf, facts.advisor, facts.unit.runtime
    if runtime.active_manifest and runtime.active_manifest in place:
        instruction += f" Leave no copy in {posixpath.dirname(runtime.active_manifest)}."
        when = "" if _count_members(facts) == 1 else ", so edit one host at a time"
        return f"Saving the manifest restarts etcd{when}. {instruction} {_describe_pause(facts)}".strip()
    if _is_running_member(facts) and (needs_restart or advisor.keeps_old_settings):
        return f"{instruction} Then restart etcd{_describe_restart(facts)}"
    if facts.api.is_healthy:
        instruction += " etcd needs no restart."
    reload = advisor.reload_command(facts)
    is_plain_file = place in conf.texts and not conf.source.needs_reload(place)
    if not reload or (is_plain_file and not advisor.keeps_old_settings):
        return instruction
    return lines(f"{instruction} Then run:", command(reload))


def advise_restart(facts: HostFacts) -> str:
    """Return how to restart a running etcd with its present settings."""
    if process_with_detached_files(facts):
        return _ONLY_OPEN_FILES
    if not _is_running_member(facts):
        return advise_start(facts)
    return f"Restart etcd{_describe_restart(facts)}"


def advise_start(facts: HostFacts) -> str:
    """Return how to start a stopped etcd. A recovery does it, because it knows whether the member's data is current."""
    return lines(f"A recovery starts etcd on {facts.name}, or lets it rejoin:", command(invocation.command("recovery")))


def advise_stop(facts: HostFacts) -> str:
    """Return how to stop etcd, so that neither its launcher nor a reboot starts it again."""
    if process_with_detached_files(facts):
        return _ONLY_OPEN_FILES
    warning = "It is serving. Writes will pause if the quorum needs it." if facts.api.is_healthy else ""
    return lines("Stop etcd and keep it stopped:", command(facts.advisor.keep_stopped_command(facts)), warning)


def format_member_list(members: Iterable[Member]) -> str:
    """Return the value of `initial-cluster` for these members. One that has never started has no name to list."""
    return ",".join(f"{member.name}={url}" for member in members if member.name for url in member.peer_urls)


def describe_values(facts: HostFacts, edit: Edit) -> str:
    """Return an edit as a phrase, such as "set `ETCD_NAME=m0` and remove `--discovery`"."""
    conf = facts.conf
    phrases = []
    for setting, value in edit.items():
        name = f"--{setting}" if _is_unread_flag(facts, setting) else conf.spell(setting)
        if value is None:
            phrases.append(f"remove `{name}`")
        elif line := _find_indirect_line(conf, setting):
            phrases.append(f"change line {line} so that `{name}` becomes `{value}`")
        elif conf.launch and conf.launch.config_file:
            phrases.append(f"set `{name if conf.source.is_editable else setting}: {value}`")
        elif name == setting:  # Its spelling was not observed.
            phrases.append(f"set `{setting}` to `{value}` (as a flag or a variable, but never both)")
        elif setting not in conf.settings and conf.source.needs_reload(conf.place):
            phrases.append(_describe_addition_to_unit(conf, f"{name}={value}"))
        else:  # Docker and the kubelet would pass quotes on to etcd.
            phrases.append(f"set `{name}={value if conf.source.is_editable else quote(value)}`")
    return " and ".join(phrases)


def _describe_addition_to_unit(conf: EtcdConfig, assignment: str) -> str:
    """Return how to add a flag or a variable to a unit or a Quadlet file, which would not take it as a line of its own."""
    if assignment.startswith("-"):
        return f"append `{assignment}` to etcd's command line"
    if is_container_file(conf.place):
        return f"add `Environment={assignment}` under `[Container]`"
    if conf.launch and conf.launch.image:
        return f"add `--env {assignment}` to the command that runs the container, before the image"
    return f"add `Environment={assignment}` under `[Service]`"


def _find_indirect_line(conf: EtcdConfig, setting: str) -> int:
    """Return the line that gives a setting its value under another name, as a variable of `.env` does; otherwise 0."""
    written = conf.settings.get(setting)
    if written is None or not written.line or written.path not in conf.texts:
        return 0
    line = "".join(conf.texts[written.path].split("\n")[written.line - 1 : written.line])
    return 0 if conf.spell(setting).rpartition(".")[2].lstrip("-") in line else written.line


def _is_running_member(facts: HostFacts) -> bool:
    return facts.api.is_healthy or (bool(facts.processes) and facts.has_data)


def _count_members(facts: HostFacts) -> int:
    """Return the length of the member list; 0 if the member has not reported it."""
    return len(facts.api.members.members) if facts.api.members else 0


def _describe_pause(facts: HostFacts) -> str:
    if not (facts.api.is_healthy or facts.serves_others):
        return ""
    return "Writes will pause." if _count_members(facts) == 1 else _WAIT


def _describe_restart(facts: HostFacts) -> str:
    """Return what follows the words "restart etcd"."""
    when = "" if _count_members(facts) == 1 else ", on one host at a time"
    return lines(f"{when}:", command(facts.advisor.restart_command(facts)), _describe_pause(facts))


def _is_unread_flag(facts: HostFacts, setting: str) -> bool:
    """Return whether a setting is on a command line that the member's settings do not include."""
    return facts.conf.launch is None and facts.has_flag(setting)


def _place_of(facts: HostFacts, setting: str) -> str:
    conf, runtime = facts.conf, facts.unit.runtime
    if _is_unread_flag(facts, setting):
        return runtime.manifest or runtime.unit
    place = conf.source.place_of(conf.settings.get(setting))
    return runtime.manifest if place == runtime.active_manifest else place  # The manifest may have been moved.


def _advise_observed_edit(facts: HostFacts, launcher: Launcher, edit: Edit, instruction: str) -> str:
    """Return how to edit settings that were only observed, so that the next run observes the new values."""
    conf = facts.conf
    if conf.launch is None:
        return f"{instruction} {RERUN}"  # It is unknown how etcd is started, so there is no command to offer.
    # A container keeps the flags and variables with which it was created, so a restart would not apply the edit.
    if launcher.reuses_container and not _is_in_files(conf, edit):
        change = describe_values(facts, edit)
        return lines(_describe_new_container(facts, launcher, conf.launch.container, change), RERUN)
    if launcher.is_lost_on_stop:
        return f"{instruction} Do not stop the container, which has --rm, until the inventory has its `start_command`."
    when = ", on one host at a time" if facts.api.is_healthy else ""
    stop = lines(f"{instruction} Then stop etcd{when}:", command(_stop_and_reload_command(facts, launcher)))
    if facts.processes and not launcher.engine:  # A supervisor may signal only the script that has started etcd.
        stop = lines(stop, "If its process is left behind, end it with SIGTERM.")
    if not facts.api.is_healthy:
        # The next run can read a configuration file, but it has no process from which to read flags and variables.
        inventory_entry = "" if conf.launch.config_file else _describe_inventory_entry(edit)
        return lines(stop, "Leave it stopped.", inventory_entry, RERUN)
    if launcher.has_operators_commands:  # The present start command may itself have the old value.
        return lines(stop, f"Start it again with the edited settings. {_WAIT} {RERUN}")
    return lines(stop, "Start it again:", command(launcher.start), f"{_WAIT} {RERUN}")


def _is_in_files(conf: EtcdConfig, edit: Edit) -> bool:
    """Return whether the settings are in files of the host, which even a container reads at each start."""
    return bool(conf.launch and conf.launch.config_file) or all(map(conf.line_of, edit))


def _describe_new_container(facts: HostFacts, launcher: Launcher, name: str, change: str) -> str:
    """Return how to replace a container with one that has other settings.

    The new container is created first, because a stop may delete an anonymous volume that no other one uses.
    """
    engine = launcher.engine
    new = f"{name}-new"
    old = f"{name}-old-{facts.machine.time:%Y%m%d-%H%M%S}"
    create = sh(t"{engine:raw} create --name {new} --volumes-from {name}")
    # The first command fails if the new container does not exist, so that the old one is not stopped too early.
    swap = [sh(t"{engine:raw} inspect -f '{{{{.Name}}}}' {new}"), launcher.stop]
    note = ""
    if launcher.restart_policy not in ("", "no"):  # Otherwise the engine may start both after a reboot.
        swap.insert(1, sh(t"{engine:raw} update --restart=no {name}"))
        if engine == "podman":
            note = (
                "`podman update --restart` needs Podman 5.1. With an older one, leave that part out, and afterwards run "
                f"`podman rm {quote(old)}`, so that a reboot cannot start both."
            )
    if not launcher.is_lost_on_stop:  # With --rm, the stop has already removed the old container.
        swap.append(sh(t"{engine:raw} rename {name} {old}"))
    swap.append(sh(t"{engine:raw} rename {new} {name}"))
    if facts.api.is_healthy:
        swap.append(launcher.start)
    return lines(
        f"Create a second container from the command that created {name}. In that command, {change}. "
        f"Replace `{engine} run` with `{create}`, "
        "and leave out -d, --rm, the old name and the volumes. Keep the same image.",
        "Then put it in the place of the old container:",
        command(_chain(*swap)),
        note,
        _WAIT if facts.api.is_healthy else "Do not start it.",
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


def _stop_and_reload_command(facts: HostFacts, launcher: Launcher) -> str:
    """Return the command that stops etcd, and makes the launcher read its definition again."""
    kind = kind_of(launcher)
    reload = kind.stop_and_reload_command(launcher)
    if facts.unit.fenced or not kind.starts_on_reload:
        return reload
    directory = facts.conf.data_dir
    fence = sh(t"{directory}/{FENCE_NAME:raw}")
    owner = facts.advisor.owner(facts) or "root"
    create = "" if facts.machine.data_exists else sh(t"install -d -m 700 -o {owner} {directory}")
    return _chain(create, f"touch {fence}", reload, f"rm {fence}")


def _chain(*commands: str) -> str:
    return " && ".join(filter(None, commands))
