"""Look for obstacles to etcd 3.6 in the files of serving members. Only a few kilobytes are transferred."""

import base64
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

from requorum.common.problems import Problem
from requorum.common.shell import call, shell_script
from requorum.common.text import first_line
from requorum.common.threads import read_each
from requorum.etcd.api.responses import Member
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.membership import voter_ids_of
from requorum.etcd.storage.protobuf import varint
from requorum.etcd.upgrade import (
    V2_CONTENT,
    Obstacles,
    compare_members,
    describe_obstacles,
    is_before_upgrade,
    v2_request_pattern,
)
from requorum.remote import RemoteError
from requorum.remote.probes.database import FileHost, read_stored_members
from requorum.remote.recording import recorded_errors

_ENTRY_HEAD = r"\x18([\x80-\xff]{0,9}[\x01-\x7f])\x22[\x80-\xff]{0,4}[\x01-\x7f]"
"""Matches the index of a raftpb.Entry, and the length of its data."""


@dataclass(frozen=True)
class ServingMember:
    host: FileHost
    version: str
    listed: Sequence[Member]
    """The member list that it reports."""
    snap_dir: str
    wal_dir: str


@dataclass(frozen=True)
class UpgradeFindings:
    problems: list[Problem]
    unknown: str
    """What could not be determined; empty if everything was."""


def examine_upgrade(members: Mapping[str, ServingMember | None]) -> UpgradeFindings:
    """Return the obstacles of the members that run an etcd before 3.6. None stands for one that does not serve."""
    older = {name: member for name, member in members.items() if member and is_before_upgrade(member.version)}
    if not older and any(members.values()):
        return UpgradeFindings([], "")
    reasons = {name: "no answer from etcd" for name, member in members.items() if member is None}

    def examine(name: str) -> Obstacles:
        obstacles = Obstacles()
        try:
            obstacles = _read_member_obstacles(older[name])
            return replace(obstacles, has_v2_data=_has_v2_data(older[name]))
        except RemoteError as error:
            reasons[name] = error.found
        except (DataError, ValueError) as error:
            reasons[name] = str(error)
        return obstacles

    problems = describe_obstacles(read_each(older, examine))
    return UpgradeFindings(problems, _describe_unknown(reasons))


def _describe_unknown(reasons: Mapping[str, str]) -> str:
    """Return which members could not be examined, and why; empty if there are none."""
    if not reasons:
        return ""
    names_by_reason: dict[str, list[str]] = {}
    for name, reason in sorted(reasons.items()):
        names_by_reason.setdefault(first_line(recorded_errors(reason), limit=300).rstrip("."), []).append(name)
    unread = " and ".join(f"{', '.join(names)} ({reason})" for reason, names in names_by_reason.items())
    return f"it is unknown whether etcd 3.6 accepts the data of {unread}. `requorum inspect` can tell from a copy"


def _read_member_obstacles(member: ServingMember) -> Obstacles:
    """Compare a member's database with its member list. Raises DataError and RemoteError."""
    voters = voter_ids_of(member.listed)
    learners = {listed.id for listed in member.listed} - voters
    stored = read_stored_members(member.host, member.snap_dir)
    if voters.isdisjoint(entry.id for entry in stored):  # etcd may see other files at this path.
        raise DataError(f"the database in {member.snap_dir} belongs to another cluster")
    return compare_members(stored, voters, learners)


def _has_v2_data(member: ServingMember) -> bool:
    """Return whether 3.6 would find v2 data in what it loads at its start. Raises ValueError and RemoteError."""
    pattern = _ENTRY_HEAD + v2_request_pattern(member.version)
    search = call("print_v2_data", member.snap_dir, member.wal_dir, V2_CONTENT, pattern)
    script = f"#: look for v2 data\nset -o pipefail\n{shell_script('remote/probes/v2_data.sh')}{search}"
    result = member.host.run(script, seconds=60, clients_data=True)
    if result.exit != 0:
        failure = result.stderr.strip() or f"exit status {result.exit}"
        raise ValueError(f"the search for v2 data has failed: {failure}")
    snapshot_index, content_count, *requests = result.stdout.split()
    if int(content_count):
        return True
    # Older requests stay in the WAL, but are not replayed.
    matches = re.finditer(pattern.encode(), base64.b64decode("".join(requests)))
    return any(varint(match[1], 0)[0] > int(snapshot_index) for match in matches)
