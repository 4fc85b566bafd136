"""Read the etcd data that a claim has outside the member's data directory."""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from posixpath import basename, dirname

from requorum.common.problems import Problem
from requorum.common.threads import read_each
from requorum.common.wording import lines
from requorum.etcd.storage.backend import read_db
from requorum.etcd.storage.errors import DataError
from requorum.remote import RemoteError
from requorum.remote.probes.database import read_database
from requorum.run.other_data import mark_unwanted_command
from requorum.statefulset.access.kubectl import Kubectl
from requorum.statefulset.access.manifests import WHOLE_CLAIMS, describe_path
from requorum.statefulset.access.pod_files import MemberContainer, search_claim
from requorum.statefulset.access.shell import PodShell
from requorum.statefulset.access.transfer import fetch_directories
from requorum.statefulset.data.copies import Copies, Directories
from requorum.statefulset.facts.survey import Replica, Survey
from requorum.statefulset.facts.volume import Listing, NearbyData
from requorum.statefulset.rules.causes import advise_plan
from requorum.statefulset.rules.misplaced import describe_rival, outweighs


def read_nearby_data(
    shell: PodShell, member: str, directories: Directories, listing: Listing, copies: Copies
) -> tuple[NearbyData, ...]:
    """Return the other directories that may have writes. Raises RemoteError and SnapshotError."""
    roots = {dirname(directories.own), dirname(directories.own_wal), WHOLE_CLAIMS}
    output = shell.run("nearby.sh", f"{listing.member_dir}/snap", listing.wal_dir, *sorted(roots))
    nearby = []
    for number, parts in enumerate(_pair_directories(output)):
        label = f"nearby/{member}-old-{number}"
        copy = copies.directory / label / "member"
        fetch_directories(shell, parts, copy, "Fetch the other directory")
        (copy / "snap").mkdir(exist_ok=True)
        content = copies.inspect(label)
        if content.has_writes:
            place = _describe_place(parts)
            revision = content.highest_revision
            nearby.append(NearbyData(place, label, revision, content.wal_end, content.last_keyless, content.members))
    return tuple(nearby)


def check_serving_members(kubectl: Kubectl, survey: Survey) -> list[Problem]:
    """Return the members whose claims have data with more writes. A check has no pod of its own, so this takes a shell."""
    names = [replica.name for replica in survey.serving]
    by_member = read_each(names, lambda name: _check_claim(kubectl, survey, survey.replicas[name]))
    return [problem for name in names for problem in by_member[name]]


def _check_claim(kubectl: Kubectl, survey: Survey, replica: Replica) -> list[Problem]:
    if replica.pod is None or not replica.claims or not replica.settings.data_dir.startswith("/"):
        return []
    directories = Directories.of(survey.workload, replica.name, "none")
    own = (f"{directories.data}/member/snap", directories.wal or f"{directories.data}/member/wal")
    output = search_claim(kubectl, replica.pod, *own, dirname(directories.own), dirname(directories.own_wal))
    problems = []
    for parts in _pair_directories(output):
        data = NearbyData(_describe_place(parts), "", 0)
        if "snap" in parts:
            with suppress(DataError, RemoteError):  # Its revision then stays unknown.
                db = read_database(MemberContainer(kubectl, replica.pod), parts["snap"], read_db())
                data = replace(data, highest_revision=db.revision, members=db.members)
        if outweighs(data, replica, survey):
            mark = mark_unwanted_command(sorted(set(map(dirname, parts.values()))))
            remedy = lines(advise_plan(), f"Only if you want the present data, run `{mark}` in the pod.")
            problems.append(Problem("data-left-behind", replica.name, describe_rival(data, replica), remedy))
    return problems


def _pair_directories(output: Sequence[str]) -> list[dict[str, str]]:
    """Group the output of `nearby.sh` into members, each with its directory `snap`, its `wal`, or both."""
    by_parent: dict[str, dict[str, str]] = {}
    for line in sorted(set(output)):
        kind, _, path = line.partition(" ")
        parent = dirname(path) if basename(path) == kind else path
        by_parent.setdefault(parent, {})[kind] = path
    members = list(by_parent.values())

    # With `wal-dir`, the two were renamed separately.
    halves = [parts for parts in members if len(parts) == 1]
    if len(halves) == 2 and halves[0].keys() != halves[1].keys():
        members.remove(halves[1])
        halves[0].update(halves[1])
    return members


def _describe_place(parts: dict[str, str]) -> str:
    places = {dirname(path) if basename(path) == kind else path for kind, path in parts.items()}
    return " and ".join(map(describe_path, sorted(places)))
