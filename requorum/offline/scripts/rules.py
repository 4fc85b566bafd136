"""Judge what a launcher's scripts may remove, and whether they change the member list.

A recovery makes etcd exit with an error, puts files of its own into the data directory, and leaves that directory without a
member for a while. So any removal there counts, unless a file that the recovery leaves alone keeps the script from it.
"""

import json
import posixpath
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass
from pathlib import PurePosixPath

from requorum.common.parsing.backup_names import ASIDE_PREFIX
from requorum.common.problems import Problem
from requorum.common.shell import sh
from requorum.etcd.storage.data_dir import FENCE_NAME
from requorum.offline.scripts.notes import DELETION_NOTE
from requorum.offline.scripts.shell import Effects, FileTest, MemberChange, Removal

CODE = "launcher-deletes-data"
MEMBERS_CODE = "entry-script-changes-members"
_SEGMENT = "0000000000000000-0000000000000000.wal"

Follow = Callable[[Mapping[FileTest, bool]], Effects]
"""Follows the scripts, given the results of their tests of files."""


@dataclass(frozen=True)
class Layout:
    """etcd's directories, as its scripts see them."""

    data_dir: str
    wal_dir: str

    @property
    def member_paths(self) -> dict[str, bool]:
        """Whether each of a member's paths is a directory."""
        member = f"{self.data_dir}/member"
        directories = dict.fromkeys((member, f"{member}/snap", self.wal_dir), True)
        return directories | {f"{member}/snap/db": False, f"{self.wal_dir}/{_SEGMENT}": False}

    @property
    def tests_of_member(self) -> dict[FileTest, bool]:
        """The tests of files that succeed while the directories have a complete member."""
        tests = {}
        for path, is_directory in {self.data_dir: True, **self.member_paths}.items():
            for operator in ("-e", "-s", "-d" if is_directory else "-f"):
                tests[operator, path] = True
        return tests

    @property
    def recovery_paths(self) -> dict[str, bool]:
        """The same for the paths that must outlast the time without a member."""
        data_dir = PurePosixPath(self.data_dir)
        directories = map(str, (data_dir, *data_dir.parents, data_dir / f"{ASIDE_PREFIX}0"))
        return dict.fromkeys(directories, True) | {f"{self.data_dir}/{FENCE_NAME}": False}

    def is_changed_by_recovery(self, path: str) -> bool:
        inside = (f"{self.data_dir}/member/", f"{self.wal_dir}/", f"{self.data_dir}/{FENCE_NAME}/")
        return path == self.data_dir or f"{path}/".startswith(inside)


@dataclass(frozen=True)
class Danger:
    removal: Removal
    marker: str = ""
    """The name of a missing file in the data directory, with which the scripts would remove nothing."""


def find_danger(
    follow: Follow, layout: Layout, ask: Callable[[Collection[FileTest]], Mapping[FileTest, bool]]
) -> Danger | None:
    """Return a removal that a recovery could trigger. `ask` makes tests of files on the host, and may leave some out."""
    blind = follow({})
    dangerous = _removing(blind, layout.member_paths | layout.recovery_paths)
    if not dangerous:
        return None
    harmless = [removal for removal in blind.removals if removal not in dangerous]
    answers = ask([test for test in blind.tests if not layout.is_changed_by_recovery(test[1])])
    files = {}
    lasting_if_created = set()
    for test, is_true in answers.items():
        path = test[1]
        may_go = any(removal.matches(path, is_directory=False) for removal in harmless)
        if not (may_go if is_true else path in blind.written):
            files[test] = is_true
        if not (is_true or may_go) and test[0] in ("-f", "-e") and posixpath.dirname(path) == layout.data_dir:
            lasting_if_created.add(path)
    removal = _first_removal(follow, layout, files)
    if removal is None:
        return None
    for path in sorted(lasting_if_created):
        if _first_removal(follow, layout, files | {("-f", path): True, ("-e", path): True}) is None:
            return Danger(removal, posixpath.basename(path))
    return Danger(removal)


def _removing(effects: Effects, paths: Mapping[str, bool]) -> list[Removal]:
    return [
        removal
        for removal in effects.removals
        if any(removal.matches(path, is_directory=is_directory) for path, is_directory in paths.items())
    ]


def _first_removal(follow: Follow, layout: Layout, files: Mapping[FileTest, bool]) -> Removal | None:
    """A script may remove a `member` that is incomplete, as long as it leaves the fence and the old data."""
    complete = {**files, **layout.tests_of_member}
    removals = _removing(follow(complete), layout.member_paths) + _removing(follow(files), layout.recovery_paths)
    return removals[0] if removals else None


def describe(host: str, danger: Danger, data_dir: str, launcher: str) -> Problem:
    """Return the refusal. `data_dir` is the host's path, and `launcher` names what runs the script."""
    removal = danger.removal
    place = f"Line {removal.line} of {removal.script}" if removal.script else "The command"
    summary = f"{place} ({launcher}) can remove files in {data_dir}: `{removal.command}`."
    if danger.marker:
        marker = f"{data_dir}/{danger.marker}"
        summary += f" It may do so while {danger.marker} is missing there, and would delete the recovered data."
        remedy = sh(
            t"If that file only marks a member that has been set up, create it and rerun. Otherwise, disable that line.\n"
            t"  touch {marker} && chown --reference={data_dir} {marker}"
        )
        return Problem(CODE, host, summary, remedy)
    summary += " A recovery could trigger that, because its fence is a file there, at which etcd exits with an error."
    remedy = (
        f"Do not stop or restart etcd yet. Copy {data_dir} to a safe place, and disable that command. "
        "A script that is already running keeps its old text, so end it with SIGKILL before etcd stops. Then rerun."
    )
    if removal.script:
        remedy += (
            "\nOnly if you have read the script, and neither a start nor an exit of etcd can lead to that command, "
            f"add this under `etcd` in the inventory instead:\n  harmless_scripts: [{json.dumps(removal.script)}]"
        )
    return Problem(CODE, host, summary, remedy)


def find_member_change(
    follow: Follow, layout: Layout, ask: Callable[[Collection[FileTest]], Mapping[FileTest, bool]]
) -> MemberChange | None:
    """Return a change of the member list that the start of a joiner could trigger. `ask` is as for `find_danger`."""
    blind = follow({})
    if not blind.member_changes:
        return None
    files = ask([test for test in blind.tests if not layout.is_changed_by_recovery(test[1])])
    return next(iter(follow(files).member_changes), None)


def describe_member_change(host: str, change: MemberChange, launcher: str) -> Problem:
    """Return the refusal. It does not quote the command, which may have a password."""
    place = f"Line {change.line} of {change.script}" if change.script else "A command"
    summary = f"{place} ({launcher}) can add or remove a member when a host joins. That could stop all writes."
    remedy = "Disable that command, and rerun. Requorum adds the member itself, as a learner."
    if change.script:
        remedy += (
            "\nOnly if you have read the script, and it changes nothing once the member list has its host, "
            f"add this under `etcd` in the inventory instead:\n  harmless_scripts: [{json.dumps(change.script)}]"
        )
    return Problem(MEMBERS_CODE, host, summary, remedy)


def describe_unguarded(host: str, scripts: str) -> Problem:
    """Return the refusal of a launcher that would have to start without the barrier."""
    summary = (
        f"etcd is started through {scripts}, which could add or remove members. "
        "To prevent that, Requorum needs iptables, or iproute2 and Linux 4.17 or later. This host has neither."
    )
    remedy = (
        "Install iptables, and rerun. If the host is a container, it also needs CAP_NET_ADMIN.\n"
        "To recover without this host for now, list the other hosts under `rejoin:` in the inventory."
    )
    return Problem("runtime-unsupported", host, summary, remedy)


def describe_note(host: str, note: str) -> Problem:
    """Return the refusal of a launcher that an earlier run has seen removing files."""
    remedy = (
        "Change the launcher so that it removes nothing in the data directory, or abort the recovery. "
        f"Only after that change, remove this note and rerun:\n  rm {DELETION_NOTE}"
    )
    return Problem(CODE, host, f"An earlier run has left this note: {note}", remedy)
