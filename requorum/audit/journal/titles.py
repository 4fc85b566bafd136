"""Say in plain words what a change did. No I/O.

A title is derived from the change's command or diff, so the journals of every release get the same titles. If you
reword a description, add a pattern for the new text. A title is only displayed: no decision depends on it.
"""

import re

from requorum.common.text import diff_path, first_line, title_of, visible

FORCED_START = "Start etcd with --force-new-cluster"
START_ON_COPY = "Start etcd on the copy that was forced with --force-new-cluster"

_FORCE_STEP = "test_force_new_cluster["
_MANIFEST = r"/etc/(?:kubernetes/manifests|origin/node/pods)/etcd\.yaml"
_POD_START = rf"mv \S+ {_MANIFEST}"
_COMPOSE_START = r"docker compose .* up -d "
_START = re.compile(rf"systemctl start |{_POD_START}|{_COMPOSE_START}")
_FORCED_COPY = r"copy the data to .*; run a sandbox etcd with --force-new-cluster on the copy"
_INSTALL = r"mv \S+\.staged'?/member "
_FORCE_FILE = re.compile(r"/requorum-force(\.conf|\.yaml)$")
_FORCE_LINE = re.compile(r"^\+(ETCD_FORCE_NEW_CLUSTER=true|- --force-new-cluster)$", re.MULTILINE)
_ENABLE_FORCE = "Enable --force-new-cluster for the next start"
_FENCE = "Fence etcd, so that it cannot start"

_COMMANDS = (
    (
        rf"{_FORCED_COPY}; raise .* by (\d+)",
        r"Run etcd with --force-new-cluster on a copy in a sandbox, raise its revision by \1, and compact its history",
    ),
    (_FORCED_COPY, "Run etcd with --force-new-cluster on a copy in a sandbox"),
    (r"copy the data to .*; raise .* by (\d+)", r"Raise the revision of a copy by \1, and compact its history"),
    (r"copy the data to .*, with the record; ", "Try --force-new-cluster on a temporary copy in a sandbox"),
    (_INSTALL, "Put the prepared data in place"),
    (rf"{_POD_START}|{_COMPOSE_START}", "Start etcd"),
    (r"systemctl start (?:--no-block )?(\S+)$", r"Start \1"),
    (rf"systemctl stop \S+ \(SIGKILL|docker stop -t |mv {_MANIFEST} ", "Stop etcd"),
    (r"systemctl enable (\S+)$", r"Make \1 start at boot"),
    (r"systemctl daemon-reload$", "Reload systemd's units"),
    (r"touch .* \(etcd exits at its start|docker update --restart=no ", _FENCE),
    (r"rm \S+/requorum-fence\.conf$|rm /var/lib/requorum/fence\b", "Lift the fence"),
    (r"rm (?:-f )?\S+/requorum-force\b", "Remove a file of the forced start"),
    (r"rm /var/lib/requorum/recovery\.json$", "Remove the recovery marker"),
    (r"rm /var/lib/requorum/forced\.json$", "Remove the record of the forced start"),
    (r"cp -a (\S+)/\. \S+/$", r"Back up \1"),
    (r"mv .*    \((?:all but |only etcd's own files)", "Move the old data aside"),
    (r"append a hard state to ", "Mark entries in the WAL as committed"),
    (r"etcdctl member add (\S+) .*--learner", r"Add \1 to the member list as a learner"),
    (r"etcdctl member add (\S+)", r"Add \1 to the member list"),
    (r"etcdctl member promote <ID of (.+)>", r"Promote \1 to a voting member"),
    (r"etcdctl member remove \w+ +\((.+)\)", r"Remove \1 from the member list"),
    (r"etcdctl member remove (\w+)", r"Remove member \1 from the member list"),
    (r"etcdctl member update (\w+)", r"Change the peer URLs of member \1"),
    (r"etcdctl snapshot save ", "Save a snapshot"),
    (r"etcd[cu]tl snapshot restore ", "Restore the snapshot into a new directory"),
    (r"etcdctl compact", "Compact etcd's history, which drops all old revisions"),
    (r"etcdctl defrag", "Defragment the database"),
    (r"etcdctl alarm disarm", "Disarm etcd's alarms"),
)
"""A pattern for the start of a command, and its title. The first match applies."""

_FILES = {
    "/requorum-fence.conf": _FENCE,
    "/requorum/recovery.json": "Write the recovery marker",
    "/requorum/forced.json": "Record the forced start on the host",
    "/requorum-force.env": "Write the settings of the forced start",
    "/requorum-force": "Allow the forced start until the next reboot",
}
"""The title of a write, by the end of the file's path."""


class Titles:
    """Name the changes of a run, which must be given in order.

    The command that starts etcd is the same with and without `--force-new-cluster`. What it does follows from the earlier
    changes of its step on the same host.
    """

    def __init__(self) -> None:
        self._next_start: dict[tuple[str, str], str] = {}
        """By step and host, what the next start of etcd is called. It is empty for an ordinary start."""

    def name_change(self, step: str, host: str, shown: str) -> str:
        """Return the title of the next change. It is the start of the command if there is no better one."""
        place = step, host
        start = self._next_start.setdefault(place, FORCED_START if step.startswith(_FORCE_STEP) else "")
        title = _name_edit(shown) or _name_command(shown)
        # A launcher can have any start command. It is the only unknown one that follows the installation of the copy.
        is_launcher = start == START_ON_COPY and not title and not shown.startswith("rm ")
        if start and (_START.match(shown) or is_launcher):
            self._next_start[place] = ""
            return start
        if title == _ENABLE_FORCE or re.match(_FORCED_COPY, shown):
            self._next_start[place] = FORCED_START
        elif start and re.match(_INSTALL, shown):
            self._next_start[place] = START_ON_COPY
        return title or title_of(shown)


def _name_edit(shown: str) -> str:
    """Return the title of a diff, or "" for any other change."""
    path = diff_path(shown)
    if not path:
        return ""
    if _FORCE_FILE.search(path) and not path.startswith("/etc/"):
        return _ENABLE_FORCE
    if _FORCE_FILE.search(path):
        return "Keep a reboot from repeating the forced start"
    for ending, title in _FILES.items():
        if path.endswith(ending):
            return title
    if _FORCE_LINE.search(shown):
        return _ENABLE_FORCE
    return title_of(shown)


def _name_command(shown: str) -> str:
    """Return the title of a command, or "" if it is not a known one."""
    if shown.startswith("append to the WAL:\n"):
        keys = re.findall(r"^(?:del|rm) (.+)$", shown, re.MULTILINE)
        if keys:
            return visible(f"Delete keys through the WAL: {', '.join(keys)}")
    line = first_line(shown, limit=1000)
    for pattern, title in _COMMANDS:
        if match := re.match(pattern, line):
            return match.expand(title)
    return ""
