"""Check that a host can be changed safely, and that it can join the cluster."""

import re
import shlex
from collections.abc import Collection, Iterable, Sequence
from dataclasses import replace
from pathlib import PurePosixPath

from requorum.common.parsing.backup_names import BACKUP_STEM
from requorum.common.problems import ETCD_GUIDE, Problem
from requorum.common.text import name_some
from requorum.common.wording import as_sentence, command, lines
from requorum.etcd.api.responses import Member
from requorum.etcd.config.editable import editable_paths
from requorum.etcd.config.model import ConfigError
from requorum.etcd.config.values import PEER_URLS, is_true
from requorum.etcd.storage.backend import DbMember
from requorum.etcd.tls.certificates import trust_mismatch
from requorum.etcd.tls.clocks import MAX_CLOCK_SKEW_SECONDS
from requorum.etcd.versions import OLDEST, capabilities, release_of, shown
from requorum.hosts.diagnosis.advice import advise_edit, advise_restart
from requorum.hosts.diagnosis.bump import can_bump
from requorum.hosts.diagnosis.edit_trial import check_with_trial
from requorum.hosts.diagnosis.hazards.deleted_data import check_data_directory
from requorum.hosts.diagnosis.hazards.other_process import other_processes
from requorum.hosts.diagnosis.preflight.capacity import check_capacity, database_bytes
from requorum.hosts.diagnosis.preflight.clocks import clock_advice
from requorum.hosts.diagnosis.preflight.identity import advertises_loopback, advise_own_peer_url, ask_for_new_name
from requorum.hosts.diagnosis.preflight.requirements import (
    check_etcdutl,
    check_programs,
    check_sandbox,
    check_user_access,
)
from requorum.hosts.diagnosis.preflight.space import check_space, working_space
from requorum.hosts.diagnosis.preflight.start_failures import (
    advise_release,
    check_not_masked,
    check_ownership,
    port_conflicts,
    start_obstacles,
)
from requorum.hosts.diagnosis.wording import read_only_advice
from requorum.hosts.facts.bump import has_bump_copy
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.member_process import has_wal_elsewhere
from requorum.hosts.launchers.facts.discovery_errors import advise_commands
from requorum.hosts.launchers.facts.observed import launcher_of
from requorum.hosts.launchers.facts.offline import advise_by_hand
from requorum.hosts.launchers.facts.process import FORCE_FLAG, Process
from requorum.remote.probes.space import Place, check_room
from requorum.remote.probes.volatile import check_lasting

SANDBOX_BYTES = 128 << 20
"""The bytes that a sandbox etcd preallocates in addition to its data: a new WAL segment and the next one."""

LEAVE_OUT = "To leave this host out for now, list the other hosts under `rejoin:` in the inventory."
"""The alternative for a host that cannot join and so blocks the hosts after it."""

_MAX_LISTED = 3
_WAL_ENTRY = re.compile(rf".*\.(wal|tmp|broken|bak|old)|({BACKUP_STEM}|lost\+found).*")
"""Names to expect in an emptied WAL directory, from etcd, Requorum or an operator who renamed its files."""

DUPLICATE_NAME = "member-name-duplicate"


def check_host(
    facts: HostFacts,
    backup: PurePosixPath,
    *,
    survivor: str = "",
    assumed: bool = False,
    restores: bool = False,
    fetches: bool = False,
) -> list[Problem]:
    """Return why nothing may be changed on this host.

    Args:
        facts: The host to check.
        backup: The backup directory.
        survivor: The survivor's name. Unless it is healthy and not forced, its etcd will be restarted with its present
            data, so that must be possible too.
        assumed: The outage is only assumed. The survivor would then be restarted although it is healthy now, and may
            have uncommitted WAL entries.
        restores: A snapshot is restored. There is no survivor then, and the data is moved aside without a copy.
        fetches: The backups are sent to the control node.
    """
    survivor = "" if restores else survivor
    # Only the survivor is restarted on its present data: to force a new cluster, or to drop the force flag again.
    needs_restart = assumed or facts.forced or not facts.api.is_healthy
    will_start = facts.name == survivor and needs_restart
    # A data directory such as `/` contains the backup directory too, which is not a second fault.
    problems = _check_not_system_directory(facts) or _check_backup_location(facts, backup)
    if facts.machine.uid != 0:
        problems.append(not_root(facts.name))
    if not facts.version_unconfirmed:  # Otherwise `check_image_version` does this, once the programs are extracted.
        problems += check_binaries(facts)
    problems += [*facts.advisor.obstacles(facts), *_check_no_strays(facts, will_start=will_start)]
    if will_start:
        problems += [*start_obstacles(facts), *check_user_access(facts, creates_wal=False, repairs=False)]
    elif not facts.unit.is_running:
        # If the unit is running, the ports may be those of a crash-looping etcd whose process the survey has missed.
        problems += port_conflicts(facts)
    problems += _check_no_yaml_config(facts)
    if will_start:
        problems += check_data_directory(facts)
    problems += [*_check_force_flag(facts, will_start=will_start), *_check_settings(facts)]
    if facts.name == survivor:
        # Its name is written to the member lists. `check_joinable` checks the names of the other hosts.
        problems += _check_member_name(facts)
    problems += [*_check_access(facts), *check_programs(facts, fetches=fetches)]
    if not restores:
        problems += check_backup_space(facts, may_have_tail=assumed)
    return problems


def foreign_ports(facts: HostFacts) -> frozenset[int]:
    """Return etcd's ports that are in use, if etcd is down and other programs are known to have all of them.

    Such a port says nothing about a fence.
    """
    if facts.processes:
        return frozenset()
    if facts.unit.is_running and facts.unit.sub != "auto-restart":
        return frozenset()  # etcd may be starting. In `auto-restart`, systemd only waits for the next attempt.
    taken = (facts.conf.client_ports | facts.conf.peer_ports) & facts.machine.ports
    foreign = {listener.port for listener in facts.machine.listeners if "etcd" not in listener.program}
    if not taken <= foreign:
        return frozenset()  # A listener that is not identified may be an etcd that the fence has missed.
    if facts.advisor.is_run_by_kubelet:
        return frozenset()  # The stop of a pod waits for the port to close, whichever process listens.
    return frozenset(taken)


def check_can_back_up(facts: HostFacts, backup: PurePosixPath, *, fetches: bool) -> list[Problem]:
    """Return what prevents a backup of a member that is otherwise left alone."""
    if facts.machine.uid != 0:
        return [not_root(facts.name)]
    problems = _check_backup_location(facts, backup) + check_programs(facts, fetches=fetches)
    return problems + check_backup_space(facts, may_have_tail=False)


def not_root(host: str) -> Problem:
    remedy = "Log in as root, or set `sudo: true` under `ssh` in the inventory."
    return Problem("not-root", host, "Commands do not run as root.", remedy)


def _check_not_system_directory(facts: HostFacts) -> list[Problem]:
    """Return a problem if the data or WAL directory is, or contains, a directory that the system needs.

    Its whole content is backed up, and is moved aside when the host joins. With `/var/lib`, that would destroy the host.
    Other files in a directory that is dedicated to etcd are harmless: they are moved aside with the data.
    """
    directories = (
        ("data directory", "data-dir", facts.conf.data_dir, facts.machine.system_dirs_in_data),
        ("WAL directory", "wal-dir", facts.conf.own_wal_dir, facts.machine.system_dirs_in_wal),
    )
    problems = []
    for label, setting, path, system_dirs in directories:
        if not system_dirs:
            continue
        summary = f"The {label} {path} is or contains {_abbreviate(system_dirs)}, which must not be moved."
        remedy = (
            f"Correct {facts.conf.locate(setting)}. If etcd's data is there, first stop etcd and move that data into a "
            "dedicated directory. Finish one host before you begin the next."
        )
        problems.append(Problem("data-dir-not-dedicated", facts.name, summary, remedy))
    return problems


def _check_backup_location(facts: HostFacts, backup: PurePosixPath) -> list[Problem]:
    """Return a problem if the backup would be inside the data, and so be copied and moved aside with it."""
    parents = (path for path in (facts.conf.data_dir, facts.conf.wal_dir) if path and backup.is_relative_to(path))
    # The host has resolved symlinks, which the paths alone do not show.
    parent = facts.machine.backup_inside or next(parents, "")
    if not parent:
        return []
    summary = f"The backup directory {backup} is inside {parent}, which it is meant to back up."
    return [Problem("backup-inside-data", facts.name, summary, "Set another `backup.directory` in the inventory.")]


def _check_no_strays(facts: HostFacts, *, will_start: bool) -> list[Problem]:
    """Return a problem for each etcd that runs outside its unit, where a fence would not stop it."""
    runtime = facts.unit.runtime
    remedy = "Stop that process by hand."
    launcher = launcher_of(facts.conf)
    owner = launcher.name if launcher else "the unit"
    start = launcher.start if launcher else f"systemctl start --no-block {runtime.short}"
    # A start is advised only for a member that the recovery keeps. Any other has to stay stopped.
    if will_start or facts.api.is_healthy:
        remedy += f" Then check that {owner} can start etcd:\n  {start}"
    if facts.api.is_healthy:
        remedy += "\nWait until it is back before you stop etcd on the next host. The others may need its vote."
    return [
        Problem(
            "etcd-outside-unit",
            facts.name,
            f"etcd process {process.pid} runs in {process.unit or process.group}, "
            f"not in {owner if launcher else runtime.unit}. Stopping {owner} would not stop it.",
            remedy,
        )
        for process in facts.advisor.stray_processes(facts)
    ]


def _check_no_yaml_config(facts: HostFacts) -> list[Problem]:
    """Return a problem if etcd reads a YAML file that is not among its known settings, as in a static pod."""
    if facts.conf.launch is not None:
        return []  # etcd's command was read, and with it any YAML file that it names.
    places = [
        f"{process.config_file}, read by process {process.pid}" for process in facts.processes if process.config_file
    ]
    places += [f"set in {path}" for path in facts.unit.config_file]
    if not places:
        return []
    summary = (
        f"etcd is started with a YAML configuration file ({', '.join(places)}). "
        "It would ignore the variable with which Requorum forces a new cluster."
    )
    remedy = f"Requorum cannot recover an etcd that is started in this way. Follow {ETCD_GUIDE}."
    return [Problem("config-yaml-unsupported", facts.name, summary, remedy)]


def _check_force_flag(facts: HostFacts, *, will_start: bool) -> list[Problem]:
    """Return a problem if Requorum could not decide alone whether etcd's next start forces a new cluster."""
    places = manual_force_flags(facts)
    if places:
        summary = (
            f"A new cluster is already forced here, and not by Requorum: {', '.join(places)}. "
            "At its next start, etcd would remove every other member."
        )
        remedy = advise_unforcing(facts)
        return [Problem("forced-by-hand", facts.name, summary, remedy)]
    if not will_start:
        return []  # A flag that is set to false matters only where Requorum has to force.
    if facts.conf.launch is not None:
        return []  # etcd's command is among the settings, so Requorum overrides the flag itself.
    if facts.has_flag(FORCE_FLAG):
        summary = (
            f"--{FORCE_FLAG} is on etcd's command line, set to false. "
            "etcd would ignore the variable with which Requorum forces a new cluster, or refuse to start."
        )
        remedy = advise_edit(facts, {FORCE_FLAG: None})
        return [Problem("force-flag-disabled", facts.name, summary, remedy)]
    return []


def advise_unforcing(facts: HostFacts) -> str:
    """Return how to remove a manual `--force-new-cluster`. Only a process that has the flag needs a restart."""
    if not facts.advisor.edits_settings:
        return advise_edit(facts, {FORCE_FLAG: None})
    if not facts.unit.forces:
        return advise_restart(facts)
    return advise_edit(facts, {FORCE_FLAG: None}, needs_restart=facts.forced, place=" and ".join(facts.unit.forces))


def _check_settings(facts: HostFacts) -> list[Problem]:
    """Return the settings that a recovery relies on, but that are missing, untrue or cannot be edited."""
    conf = facts.conf
    problems = []
    # A WAL in an unknown place would be neither backed up nor moved aside.
    has_unread_flag = conf.launch is None and "-wal-dir" in facts.unit.exec_start
    in_use = [process.setting("wal-dir") for process in facts.processes if has_wal_elsewhere(facts, process)]
    if has_unread_flag or in_use:
        used = ", ".join(directory or "its data directory" for directory in in_use) or "the `--wal-dir` of its unit"
        summary = f"etcd writes its WAL to {used}, but its settings specify {conf.wal_dir}."
        remedy = f"Set {conf.locate('wal-dir')} to the value of `--wal-dir` in the unit. Do not restart etcd."
        if in_use:
            remedy = advise_edit(
                facts, {"wal-dir": in_use[0] or None}, needs_restart=False, place=conf.place if has_unread_flag else ""
            )
        problems.append(Problem("wal-dir-mismatch", facts.name, summary, remedy))
    known = {"data-dir": conf.data_dir, PEER_URLS: conf.peer_urls, "advertise-client-urls": conf.client_urls}
    problems += [_setting_missing(facts, setting) for setting, value in known.items() if not value]
    try:
        editable_paths(conf)
    except ConfigError as error:
        remedy = f"Requorum has to edit the member list there. Follow {ETCD_GUIDE} instead."
        problems.append(Problem("config-not-editable", facts.name, as_sentence(str(error)), remedy))
    return problems


def _setting_missing(facts: HostFacts, setting: str) -> Problem:
    summary = f"{facts.conf.place} does not set {facts.conf.spell(setting)}."
    own_processes = [process for process in facts.processes if process not in other_processes(facts)]
    in_use = next(filter(None, (process.setting(setting) for process in own_processes)), "")
    remedy = advise_edit(facts, {setting: in_use or "VALUE"}, needs_restart=False)
    if not in_use:
        remedy = f"VALUE is the one that this member had at its last start. {remedy}"
    return Problem("config-setting-missing", facts.name, summary, remedy)


def _check_own_peer_url(facts: HostFacts, peer: HostFacts) -> list[Problem]:
    """Return a problem if a host advertises a peer URL on localhost, which is etcd's default."""
    conf = facts.conf
    if not advertises_loopback(facts):
        return []
    if not conf.get(PEER_URLS):
        summary = f"{conf.place} does not set {conf.spell(PEER_URLS)}. No other host can reach its default, {conf.peer_urls[0]}."
    elif facts.name != peer.name and conf.peer_ports & peer.conf.peer_ports:
        summary = f"{conf.locate(PEER_URLS)} is {conf.peer_urls[0]}, which no other host can reach."
    else:
        return []  # Members with different ports may share a machine, or be connected by tunnels.
    return [Problem("config-setting-missing", facts.name, summary, advise_own_peer_url(facts))]


def _check_member_name(facts: HostFacts) -> list[Problem]:
    """Return a problem if the member's name could not be written to `initial-cluster`, as when it needs quotes."""
    conf = facts.conf
    if not facts.advisor.edits_settings:
        return []  # Requorum writes no member list on this host.
    try:
        editable_paths(conf)
    except ConfigError:  # `_check_settings` reports that no name can be written
        return []
    try:
        conf.edits({"initial-cluster": conf.name})
    except ConfigError as error:
        summary = f"The member's name cannot go into the member list. {as_sentence(str(error))}"
        return [ask_for_new_name("member-name-invalid", facts, summary)]
    return []


def _check_access(facts: HostFacts) -> list[Problem]:
    machine = facts.machine
    problems = []
    # For any other user, `not-root` is the cause, and is reported already.
    if machine.uid == 0 and machine.unwritable:
        problems.append(_unwritable_problem(facts))
    cause = machine.inaccessible
    if cause:
        problems.append(Problem("data-inaccessible", facts.name, cause.summary, cause.remedy))
    return problems


def _unwritable_problem(facts: HostFacts) -> Problem:
    machine = facts.machine
    summary = f"Cannot write to {', '.join(machine.unwritable)}."
    if machine.read_only:
        summary += "".join(f" The file system at {mount} is read-only." for mount in machine.read_only)
        return Problem("path-not-writable", facts.name, summary, read_only_advice(machine.read_only))
    if machine.read_only_by_design:
        summary += f" This system keeps {', '.join(machine.read_only_by_design)} read-only by design."
        return Problem("path-not-writable", facts.name, summary, _advise_around_read_only(facts))
    paths = shlex.join(machine.unwritable)
    remedy = lines(
        "If a file is in the place of a directory, move it away. If a path is immutable, this shows an i:",
        command(f"lsattr -d {paths}"),
        "To clear that attribute:",
        command(f"chattr -i {paths}"),
    )
    return Problem("path-not-writable", facts.name, summary, remedy)


def _advise_around_read_only(facts: HostFacts) -> str:
    """Return how to recover without writing to a place that is read-only by design."""
    if facts.machine.backup_is_read_only:
        return "Set `backup.directory` in the inventory to a writable directory, and rerun."
    if facts.advisor.has_own_unit:
        return advise_commands(facts.unit.runtime.unit)
    return lines("Leave that as it is, and recover by hand.", advise_by_hand(facts.conf.data_dir))


def check_backup_space(facts: HostFacts, *, may_have_tail: bool) -> list[Problem]:
    """Return what prevents a backup, and the sandbox etcd that v2 data or uncommitted WAL entries require."""
    machine = facts.machine
    problems = []
    needed = 2 * machine.data_used
    purpose = "a backup (twice the size of the data)"
    if has_bump_copy(facts):  # Both copies exist. Snapshots remain: one at the end, and one first if etcd serves.
        needed = database_bytes(facts) * (2 if facts.api.is_healthy else 1)
        purpose = "the remaining snapshots"
    else:
        problems += check_space(facts, [working_space(facts)])
    if facts.has_data and facts.enables_v2:
        needed += machine.data_used + SANDBOX_BYTES
        purpose = "a backup, a backup of the v2 data, and a sandbox etcd to read them"
        problems += check_sandbox(facts, "reads the backup of the v2 data")
    elif may_have_tail or (facts.data is not None and facts.data.has_tail):
        needed += SANDBOX_BYTES
        purpose = "a backup and a sandbox etcd that runs on a second copy"
        problems += check_sandbox(facts, "verifies the uncommitted WAL entries")
    place = Place(facts.name, "The backup directory", machine.backup_room)
    return problems + check_room("backup-no-space", place, needed, purpose)


def check_backup_not_shared(facts: HostFacts, backed_up: Iterable[HostFacts], backup: PurePosixPath) -> list[Problem]:
    """Return a problem if hosts share the backup directory, so that their backups could be confused."""
    share = facts.machine.backup_remote
    if not share:
        return []  # The directory is on a local disk.
    others = [host.name for host in backed_up if host.name != facts.name and host.machine.backup_remote == share]
    if not others:
        return []
    summary = f"The backup directory {backup} is shared by {', '.join((facts.name, *others))} ({share})."
    remedy = (
        "Set `backup.directory` to a path that is separate on each host. A different symlink on each host also works."
    )
    return [Problem("backup-directory-shared", facts.name, summary, remedy)]


def check_forceable(facts: HostFacts) -> list[Problem]:
    """Return a problem if the survivor's etcd would crash under `--force-new-cluster` (etcd issue 12285)."""
    version = facts.machine.etcd_version
    log = facts.on_disk.log if facts.on_disk else None
    etcd = capabilities(version)
    if not etcd.has_learners or etcd.forces_with_learner:
        return []  # This version is from before learners, or has the fix.
    if log is None:
        return []
    # A forced start reads only the membership changes after the last snapshot.
    if not any(change.kind == "add-learner" and change.index > log.snapshot_index for change in log.conf_changes):
        return []
    summary = f"etcd {version} crashes under --force-new-cluster if its WAL adds a learner, as this one does (etcd issue 12285)."
    remedy = f"{advise_release(facts, '3.4.14 or a later 3.4 release')} Do not start it by hand."
    return [Problem("force-crashes-with-learner", facts.name, summary, remedy)]


def consistent_index_notes(facts: HostFacts) -> list[str]:
    """Return a warning for etcd 3.5.0 to 3.5.2, which save the consistent index before the write that it covers."""
    if not capabilities(facts.machine.etcd_version).saves_index_early:
        return []
    return [
        f"etcd {facts.machine.etcd_version} can record a write as applied before it is (fixed in 3.5.3). "
        "If it was killed at that moment, the write is lost and cannot be identified. "
        "Install 3.5.3 or later once the cluster is at full membership."
    ]


def check_binaries(facts: HostFacts) -> list[Problem]:
    """Return why the host's etcd or etcdctl cannot be used for a recovery."""
    machine = facts.machine
    name = facts.name
    advice = facts.advisor.program_advice(facts)
    problems = []
    if not machine.etcdctl_version:
        problems.append(Problem("etcdctl-missing", name, f"etcdctl {advice.absence}.", advice.etcdctl_remedy))
    if not machine.etcd_version:
        problems.append(Problem("etcd-missing", name, f"etcd {advice.absence}.", advice.etcd_remedy))
    elif not capabilities(machine.etcd_version).supported:
        summary = f"etcd is {machine.etcd_version}. Requorum supports etcd {shown(OLDEST)} and later 3.x versions."
        # Installing etcdctl would not help, so that problem is left out.
        return [Problem("etcd-version-unsupported", name, summary, f"Follow {ETCD_GUIDE}.")]
    elif facts.enables_v2 and facts.v2.there and not facts.v2.supports_v2:
        # The v2 data could not be backed up.
        summary = "etcd serves the v2 API, but the etcdctl on this host does not support it."
        problems.append(Problem("etcdctl-lacks-v2", name, summary, advice.v2_etcdctl_remedy))
    return problems


def unknown_version_notes(facts: HostFacts) -> list[str]:
    """Return a note if the version of etcd in the host's image is not known yet."""
    if not facts.version_unconfirmed:
        return []
    fallback = f"The host's own etcd is {facts.machine.etcd_version}. " if facts.machine.uses_host_binary else ""
    why = facts.advisor.unknown_version_reason
    return [
        f"The etcd version in the image {facts.image} is not known yet. Neither its binary nor its log is available on "
        f"{facts.name}: {why}. {fallback}This is not a fault. "
        "A recovery extracts etcd from the image before it stops anything, and continues only with a suitable version."
    ]


def host_binary_note(read: HostFacts) -> str:
    """Return a note if the version is that of the host's etcd instead of the image's; otherwise empty."""
    if not read.machine.uses_host_binary:
        return ""
    return (
        f"Version {read.machine.etcd_version} is the host's own etcd. The one in the image {read.image} could not be "
        "extracted, or does not run here. If the image has another version, make sure that the host can run the image, "
        "and run the same command again."
    )


def check_image_version(read: HostFacts, survivor: HostFacts, *, joins: bool, restores: bool = False) -> list[Problem]:
    """Return why a recovery must not continue with an etcd version that the survey could not determine.

    The plan depends on the survivor's version (v2 backup, learners), so it must be made again once that is known.

    Args:
        read: The host's facts, with the version of the binary extracted from its image.
        survivor: The survivor's facts as surveyed.
        joins: Whether this host will join the survivor.
        restores: Whether a snapshot will be restored on this host.
    """
    # Each check relies on those before it, so only the first that fails is reported.
    problems = check_binaries(read)
    if not problems and restores:
        problems = check_etcdutl(read)
    if not problems and read.name == survivor.name:
        problems = _check_as_planned(read, survivor)
    if not problems and joins:
        problems = _check_same_release(read, survivor)
    if not problems:
        return []
    note = host_binary_note(read)
    if note:  # The version that was judged may not be that of the image.
        problems[-1] = replace(problems[-1], remedy=f"{problems[-1].remedy}\n{note}")
    return problems


def _check_as_planned(read: HostFacts, surveyed: HostFacts) -> list[Problem]:
    """Return a problem if the programs in the survivor's image are not those that the plan assumed."""
    version = read.machine.etcd_version
    if version != surveyed.machine.etcd_version:
        summary = (
            f"etcd is {version}. The recovery was planned before this version was known. No etcd has been stopped."
        )
    elif can_bump(surveyed) and not can_bump(read):
        summary = (
            f"The recovery was planned before the programs in the image {read.image} could be run. "
            "They lack the restore tool that the plan assumed. No etcd has been stopped."
        )
    else:
        return []
    return [Problem("version-found-late", read.name, summary, "Run the same command again to make a new plan.")]


def manual_force_flags(facts: HostFacts) -> list[str]:
    """Return the files and running processes in which someone other than Requorum forces a new cluster.

    Requorum forces only a host that has its recovery marker, and never through settings that it cannot edit.
    """
    if not facts.advisor.edits_settings:
        is_set = is_true(facts.conf.get(FORCE_FLAG))
        return [f"in {facts.conf.place}"] if is_set else _force_places(facts, facts.processes)
    return _force_places(facts, facts.manually_forced)


def force_flags(facts: HostFacts) -> list[str]:
    """Return the files and running processes in which anyone, including Requorum, forces a new cluster."""
    own = ["in Requorum's own setting for the next start"] if facts.unit.forced else []
    return [*own, *_force_places(facts, facts.processes)]


def check_not_forced(facts: HostFacts) -> list[Problem]:
    """Return a problem if a file or a running process still has `--force-new-cluster` enabled."""
    places = force_flags(facts)
    if not places:
        return []
    summary = f"A new cluster is still being forced: {', '.join(places)}."
    remedy = "Remove any such setting that is not Requorum's. Then run the same command again."
    return [Problem("force-still-enabled", facts.name, summary, remedy)]


def _force_places(facts: HostFacts, processes: Iterable[Process]) -> list[str]:
    places = [f"in {path}" for path in facts.unit.forces]
    for process in processes:
        if process.forced:
            places.append(f"{process.force_setting} in the running process {process.pid}")
    return places


def check_name_differs(facts: HostFacts, other: HostFacts) -> list[Problem]:
    """Return a problem if a host has the same member name as another."""

    def check(host: HostFacts) -> list[Problem]:
        conf = host.conf
        if conf.name != other.conf.name or host.name == other.name:
            return []
        summary = f"{conf.spell('name')} is {conf.name}, the same name as on {other.name}."
        return [ask_for_new_name(DUPLICATE_NAME, host, summary, [other])]

    return check_with_trial(facts, check)


def check_name_is_free(facts: HostFacts, hosts: Iterable[HostFacts]) -> list[Problem]:
    """Return a problem if this host must give up a shared name. The first host with data keeps it, or else the first host."""
    namesakes = [host for host in hosts if host.conf.name == facts.conf.name]
    keeper = max(namesakes, key=lambda host: host.has_data, default=facts)
    return check_name_differs(facts, keeper)


def check_joinable(
    joiner: HostFacts,
    survivor: HostFacts,
    certificate_problems: Sequence[Problem],
    *,
    made: Collection[str] = (),
    is_alone: bool = False,
) -> list[Problem]:
    """Return why a host cannot join the survivor's cluster.

    Args:
        joiner: The host that is to join.
        survivor: The member that it joins.
        certificate_problems: The problems already found in its certificates; they are included in the result.
        made: The kinds of certificate that will be issued for it before it joins.
        is_alone: It is restored as the only member, so no other host has to reach it.
    """
    name = joiner.name
    conf = joiner.conf
    problems = [*certificate_problems, *_check_member_name(joiner)]
    if not is_alone:
        # In a restore, the two can be the same host, whose problem is listed once.
        problems += dict.fromkeys(_check_own_peer_url(joiner, survivor) + _check_own_peer_url(survivor, joiner))
    # A peer certificate that is about to be replaced does not have to fit.
    if "peer" not in made:
        problems += trust_mismatch(joiner.certificates, name, survivor.certificates, survivor.name)
    problems += check_not_masked(joiner)
    # `check_image_version` compares the versions that are not known yet.
    if not joiner.version_unconfirmed and not survivor.version_unconfirmed:
        problems += _check_same_release(joiner, survivor)
    problems += check_name_differs(joiner, survivor)
    skew = joiner.machine.seconds_ahead_of(survivor.machine)
    if abs(skew) > MAX_CLOCK_SKEW_SECONDS:
        summary = f"Its clock differs by {skew:+.0f} s from that of {survivor.name}."
        problems.append(Problem("clock-skew", name, summary, clock_advice(joiner, survivor)))
    # A missing data directory is simply created, unless a symlink shows that its disk may not be mounted.
    link = joiner.machine.dangling_link
    if link and not joiner.machine.data_exists:
        summary = f"The data directory {conf.data_dir} does not exist, because a symlink has no target: {link}."
        remedy = "Mount the disk that the symlink leads to, or create its target, owned by etcd's user."
        problems.append(Problem("data-dir-missing", name, summary, remedy))
    return problems + _check_no_unrelated_files(joiner)


def check_storage(joiner: HostFacts, survivor: HostFacts, *, keeps_data: bool) -> list[Problem]:
    """Return why a joining host's etcd could not use the data that it keeps, or could not store the survivor's."""
    if not keeps_data:
        problems = check_capacity(joiner, survivor) + check_lasting(joiner.name, joiner.machine.provisions.volatile)
    elif joiner.machine.provisions.is_data_usable:
        problems = []  # etcd's user has access, for example through a group, so the owner does not matter.
    else:
        problems = check_ownership(joiner)
    return problems + check_user_access(joiner, creates_wal=not keeps_data)


def _check_same_release(joiner: HostFacts, survivor: HostFacts) -> list[Problem]:
    own = joiner.machine.etcd_version
    wanted = survivor.machine.etcd_version
    if not own or not wanted:
        return []  # `check_binaries` reports a missing etcd.
    if release_of(own) == release_of(wanted):
        return []
    summary = f"etcd is {own} here and {wanted} on {survivor.name}."
    if _serve_together(joiner, survivor):
        # Each of the two gets this problem. The advice must not downgrade the newer one.
        remedy = "Finish the upgrade of the cluster, one member at a time."
    else:
        remedy = advise_release(joiner, shown(release_of(wanted)))
        remedy += f" Leave {survivor.name} at its release until all members have joined."
    return [Problem("etcd-version-mismatch", joiner.name, summary, remedy)]


def _serve_together(first: HostFacts, second: HostFacts) -> bool:
    if first.api.status is None or second.api.status is None:
        return False
    are_healthy = first.api.is_healthy and second.api.is_healthy
    return are_healthy and first.api.status.cluster_id == second.api.status.cluster_id


def _check_no_unrelated_files(facts: HostFacts) -> list[Problem]:
    """Return a problem if a joining host's emptied WAL directory seems not to be etcd's. etcd replaces all of it."""
    machine = facts.machine
    unrelated = [name for name in machine.wal_entries if not _WAL_ENTRY.fullmatch(name)]
    if not unrelated:
        return []
    if machine.data_has_wal:
        return []  # The WAL shows that it is etcd's directory, so the other files can be moved aside with it.
    if machine.system_dirs_in_wal:
        return []  # `_check_not_system_directory` reports that.
    summary = f"The WAL directory {facts.conf.wal_dir} contains no etcd data, but it has other files: {_abbreviate(unrelated)}."
    remedy = f"If it is not etcd's directory, correct {facts.conf.locate('wal-dir')}. Otherwise move those files away."
    return [Problem("data-dir-not-dedicated", facts.name, summary, remedy)]


def _abbreviate(names: Sequence[str]) -> str:
    return name_some(list(dict.fromkeys(names)), _MAX_LISTED)


def is_added(joiner: HostFacts, survivor: HostFacts, removals: Collection[Member]) -> bool:
    """Return whether a host is already in the survivor's member list and stays there, so that it must join first.

    etcd adds no further member while there is an unpromoted learner or, before 3.4, a voter that has not started.
    """
    if survivor.api.members:
        listed: Sequence[Member | DbMember] = survivor.api.members.members
    elif survivor.data:
        listed = survivor.data.members
    else:
        return False
    removed_ids = {member.id for member in removals}
    own_urls = set(joiner.conf.peer_urls)
    return any(own_urls.intersection(member.peer_urls) for member in listed if member.id not in removed_ids)
