"""Read the etcd data that a claim has outside the member's data directory."""

from collections.abc import Iterator, Sequence
from posixpath import basename, dirname

from requorum.common.problems import Problem
from requorum.common.wording import lines
from requorum.statefulset.access.kubectl import Kubectl
from requorum.statefulset.access.manifests import WHOLE_CLAIMS, describe_path
from requorum.statefulset.access.pod_files import search_claim
from requorum.statefulset.access.shell import PodShell
from requorum.statefulset.access.transfer import fetch_directories
from requorum.statefulset.data.copies import Copies, Directories
from requorum.statefulset.facts.survey import Survey
from requorum.statefulset.facts.volume import Listing, NearbyData
from requorum.statefulset.rules.causes import advise_plan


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
            nearby.append(NearbyData(place, label, content.highest_revision, content.wal_end, content.last_keyless))
    return tuple(nearby)


def check_empty_members(kubectl: Kubectl, survey: Survey) -> Iterator[Problem]:
    """Yield the members of an empty cluster whose claims have other data. A check has no pod to read that data with."""
    if any(replica.revision > 1 for replica in survey.serving):
        return
    for replica in survey.serving:
        if replica.pod is None or not replica.claims or not replica.settings.data_dir.startswith("/"):
            continue
        directories = Directories.of(survey.workload, replica.name, "none")
        own = (f"{directories.data}/member/snap", directories.wal or f"{directories.data}/member/wal")
        output = search_claim(kubectl, replica.pod, *own, dirname(directories.own), dirname(directories.own_wal))
        for parts in _pair_directories(output):
            summary = f"It serves an empty store, but there is etcd data in {_describe_place(parts)}."
            remedy = lines(advise_plan(), "If the cluster is meant to be empty, write any key to it instead.")
            yield Problem("data-left-behind", replica.name, summary, remedy)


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
