"""The recovery markers on the hosts. They let any control node resume or abort a recovery without its journal.

`PATH` is written on every host that a recovery changes, and stays until no work is pending there. `FORCED_PATH` is
written on the survivor and stays until every host in the inventory is a member again, because until then a removed
member may return with stale data. `RESTORED_PATH` is written on every member when a restore ends, and stays: it says
which snapshot the cluster with a given ID came from. It also records the last revision bump.
"""

import json
from collections.abc import Iterable
from dataclasses import asdict, dataclass, fields
from typing import Any

from requorum.audit.decoding import decode
from requorum.common.shell import sh
from requorum.etcd.bump import DatabaseBump
from requorum.etcd.config import env_file
from requorum.etcd.config.editable import checksums
from requorum.etcd.config.model import EtcdConfig
from requorum.etcd.restore import Restore
from requorum.hosts.launchers.facts.runtime import RECOVERY_MARKER
from requorum.run.diagnosis import RepairWork

PATH = RECOVERY_MARKER
FORCED_PATH = "/var/lib/requorum/forced.json"
RESTORED_PATH = "/var/lib/requorum/restored.json"
COMMAND = f"if [ -e {PATH} ]; then cat {PATH} || exit; echo; fi"
_LEARNER = " learner"
_SEPARATOR = "\n--- forced ---\n"
BOTH_COMMAND = f"{COMMAND}; printf '\\n%s\\n' '{_SEPARATOR.strip()}'; {COMMAND.replace(PATH, FORCED_PATH)}"
"""Reads both markers. An empty file yields an empty line, so that it counts as damaged and not as absent."""
_RESTORED_SEPARATOR = "\n--- restored ---\n"
ALL_COMMAND = (
    f"{BOTH_COMMAND}; printf '\\n%s\\n' '{_RESTORED_SEPARATOR.strip()}'; {COMMAND.replace(PATH, RESTORED_PATH)}"
)
"""Reads both markers and the record of the last restore."""

REWRITE_ADVICE = "Write the file again on that host. Its content is in the report of the run that wrote it."


class DamagedMarkerError(ValueError):
    """A marker is empty or malformed. Markers are written atomically, so a disk fault or a manual edit caused this."""

    def __init__(self, path: str, damage: str) -> None:
        super().__init__(f"the recovery marker {path} is empty or damaged: {damage}")
        if path == PATH:
            fallback = (
                "If that report is lost, remove the file and finish the recovery. It can then no longer be rolled back."
            )
        elif path == RESTORED_PATH:
            fallback = "Another member may have a copy. Otherwise remove the file, and do not repeat that restore."
        else:
            fallback = "If that report is lost, remove the file once no host that the forced start removed can return."
        self.advice = f"{REWRITE_ADVICE}\n{fallback}\nrm {path}"


@dataclass(frozen=True, slots=True)
class Baseline:
    """The state of a host before a recovery changed it. `--abort` restores this state."""

    etcd: str
    """systemd's ActiveState."""
    enabled: str
    """systemd's UnitFileState."""
    fenced: bool
    """The host was already fenced.

    An earlier recovery fences a host that is not to rejoin. This one fences a removed member on first contact.
    """
    data: bool
    written: bool
    """The data belonged to a real member. It was not created by etcd starting on a host that had lost its data."""
    conf: str
    """The SHA-256 of the main file of etcd's settings."""
    files: tuple[tuple[str, str], ...] = ()
    """The path and SHA-256 of each file with settings. The checksum is empty for a file that the recovery may create.

    Omitted if all settings are in /etc/etcd/etcd.conf, which `conf` then describes.
    """

    @property
    def checksums(self) -> dict[str, str]:
        """The original SHA-256 of each file with settings, by path; empty for a file that did not exist."""
        return dict(self.files) or {env_file.PATH: self.conf}

    def changed_files(self, conf: EtcdConfig) -> list[str]:
        """Return the files that have been edited, created or removed since."""
        current = checksums(conf)
        return [path for path, original in self.checksums.items() if current.get(path, "") != original]

    @property
    def runs(self) -> bool:
        """Whether the unit had a process or was starting one."""
        return self.etcd in ("active", "activating", "reloading", "deactivating")

    @property
    def starts(self) -> bool:
        """Whether an abort starts etcd again: it was running on a member's data. Without such data it could only bootstrap."""
        return self.runs and self.written


UNFORCE_REPAIR = "unforce"
"""The name of the repair that removes the operator's own `--force-new-cluster`."""


@dataclass(frozen=True, slots=True)
class HostSeen:
    """A host as it was when the operator decided. A number is 0 if it was not read. The field names are JSON keys."""

    host: str
    member: int = 0
    """The ID of its member in the survivor's list."""
    reached: bool = False
    data_of: int = 0
    """The ID of the member whose data it had."""
    revision: int = 0
    last_index: int = 0


@dataclass(frozen=True, slots=True)
class Decided:
    """The operator's flags, and the state that they apply to. The field names are JSON keys."""

    flags: tuple[str, ...] = ()
    hosts: tuple[HostSeen, ...] = ()
    replaced: tuple[tuple[str, int], ...] = ()
    """Each host that `--replace` has named in this recovery, with the ID of the member that was meant."""


@dataclass(frozen=True, slots=True)
class Marker:
    """The content of a marker. The field names are the JSON keys, which are a stored format."""

    recovery: str
    """The recovery's ID."""
    cluster: str
    survivor: str
    """The host whose data the recovery keeps."""
    operator: str
    since: str
    """When the recovery began, in UTC."""
    members: tuple[str, ...] = ()
    """The member list when the recovery began (see `line_of`). Once the membership has changed, no abort restores it.

    In forced.json it also has the members removed by earlier forced starts of the same data, and those that joined
    since.
    """
    found: Baseline | None = None
    way_back: str = ""
    """The ID of the member that was dropped by rolling back a join (docs/design/fencing-and-rejoin.md).

    A recovery does this at most once. The ID is written to forced.json when the recovery ends.
    """
    unseen: tuple[str, ...] = ()
    """The client-only hosts that were unreachable. Their clients are restarted when they return."""
    earlier: Marker | None = None
    """In forced.json, the marker of the previous recovery. An abort of this recovery restores it."""
    forces: bool = True
    """The recovery forces its survivor, or may have done so if the key is absent. False if the cluster had quorum.

    In forced.json it becomes False once the forced data has been discarded and its host has rejoined as a new member.
    """
    term: int = 0
    """The term of the last entry in the survivor's WAL when the recovery began; 0 if it was not read."""
    plan: str = ""
    """The SHA-256 of the approved plan under which the recovery runs, if there is one."""
    restore: Restore | None = None
    """Set if the recovery restores a snapshot. `survivor` is then the first restored host, and `forces` is False."""
    bump: Restore | None = None
    """Set if the revision is bumped after the forced start by restoring the survivor's database, which makes new IDs."""
    database_bump: DatabaseBump | None = None
    """Set if the revision is bumped after the forced start by editing the survivor's database."""
    lossless: bool = False
    """The forced start is known to lose no acknowledged write, so clients need neither a bump nor a restart."""
    repairs: tuple[RepairWork, ...] = ()
    decided: Decided | None = None
    uninspected: tuple[str, ...] = ()
    """The hosts from whose data the cluster has continued before it was inspected. The recovery ends with that."""
    damage: str = ""
    """What that inspection has found."""
    drill: bool = False
    """A drill has stopped the members, so the recovery forces a new cluster although they have their data."""
    is_before_force: bool = False
    """The drill has not begun its forced start. Only hosts other than the survivor record this."""

    @property
    def may_have_forced(self) -> bool:
        """The survivor may have been forced, as far as this marker shows."""
        return self.forces and not self.is_before_force

    @property
    def any_bump(self) -> DatabaseBump | Restore | None:
        """The revision bump after the forced start, by either method."""
        return self.database_bump or self.bump

    @property
    def member_ids(self) -> frozenset[int]:
        return frozenset(map(id_of, self.members))

    def text(self) -> str:
        """Return the file's content. Default values are omitted, because an older version refuses unknown keys."""
        return json.dumps(self._as_dict(), indent=2) + "\n"

    def _as_dict(self) -> dict[str, object]:
        data = {}
        for attribute in fields(self):
            if (value := getattr(self, attribute.name)) != attribute.default:
                data[attribute.name] = value
        if self.found is not None:
            baseline = {**asdict(self.found), "files": dict(self.found.files)}
            data["found"] = {key: value for key, value in baseline.items() if value != {}}
        if self.earlier is not None:
            data["earlier"] = self.earlier._as_dict()
        for name in ("restore", "bump", "database_bump", "decided"):
            if name in data:
                data[name] = {key: value for key, value in asdict(data[name]).items() if value is not None}
        if self.repairs:
            data["repairs"] = [{**asdict(repair), "details": dict(repair.details)} for repair in self.repairs]
        return data


def marker_test(recovery: str) -> str:
    """Return a shell test that succeeds if the host has the marker of this recovery."""
    line = f'"recovery": {json.dumps(recovery)}'
    return sh(t"grep -qF {line} {PATH:raw} 2>/dev/null")


def id_of(line: str) -> int:
    return int(line.partition(" ")[0], 16)


def urls_of(line: str) -> tuple[str, ...]:
    return tuple(line.partition(" ")[2].removesuffix(_LEARNER).split(","))


def is_learner(line: str) -> bool:
    return line.endswith(_LEARNER)


def line_of(number: int, peer_urls: Iterable[str], *, learner: bool) -> str:
    return f"{number:x} {','.join(sorted(peer_urls))}{_LEARNER * learner}"


def parse(output: str, path: str = PATH) -> Marker | None:
    """Parse the output of COMMAND; None if there is no marker. Raises DamagedMarkerError if it is malformed.

    Missing keys get their defaults, and keys added by a later version are ignored.
    """
    if not output:
        return None
    try:
        data = json.loads(output)
        _convert_objects_to_pairs(data)
        marker = decode(Marker, data)
        _check_values(marker)
    except (ValueError, TypeError, AttributeError) as error:
        raise DamagedMarkerError(path, f"{output[:200]!r} ({error})") from None
    return marker


def _convert_objects_to_pairs(data: dict[str, Any]) -> None:
    """Prepare the two fields that are stored as JSON objects, but held as pairs so that a marker is immutable."""
    if baseline := data.get("found"):
        baseline["files"] = [list(pair) for pair in baseline.get("files", {}).items()]
    for repair in data.get("repairs", ()):
        repair["details"] = [list(pair) for pair in repair.get("details", {}).items()]
    if earlier := data.get("earlier"):
        _convert_objects_to_pairs(earlier)


def _check_values(marker: Marker) -> None:
    """Raise ValueError for a value that has the right type, but that no recovery writes."""
    for restore in (marker.restore, marker.bump):
        if restore and not (restore.members and restore.token):
            raise ValueError("the restore has no members or no token")
    if not all(repair.name for repair in marker.repairs):
        raise ValueError("a repair has no name")
    if marker.decided and any(min(seen.revision, seen.last_index) < 0 for seen in marker.decided.hosts):
        raise ValueError("the recorded state of a host is invalid")
    if marker.earlier:
        _check_values(marker.earlier)


def parse_both(output: str) -> tuple[Marker | None, Marker | None]:
    """Parse the output of BOTH_COMMAND into the recovery marker and the force marker. Raises as `parse` does."""
    current, _, forced = output.partition(_SEPARATOR)
    return parse(current), parse(forced, FORCED_PATH)


def parse_all(output: str) -> tuple[Marker | None, Marker | None, Marker | None]:
    """Parse the output of ALL_COMMAND into both markers and the record of the last restore. Raises as `parse` does."""
    both, is_complete, restored = output.partition(_RESTORED_SEPARATOR)
    if not is_complete:  # An answer that was cut short is neither a missing marker nor a damaged one.
        raise ValueError("an incomplete list of the recovery markers")
    return (*parse_both(both), parse(restored, RESTORED_PATH))
