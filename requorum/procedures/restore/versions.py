"""Whether the hosts' etcd can load a snapshot, as far as their versions show."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from requorum.etcd.snapshot import Snapshot
from requorum.etcd.versions import capabilities, release_of
from requorum.facts.host import HostFacts
from requorum.problems import Problem


def check_versions(snapshot: Snapshot, hosts: Sequence[HostFacts]) -> list[Problem]:
    """Return why these hosts cannot restore the snapshot."""
    return [*check_not_newer(snapshot, hosts), *(problem for facts in hosts for problem in check_etcdutl(facts))]


def check_not_newer(snapshot: Snapshot, hosts: Iterable[HostFacts]) -> list[Problem]:
    """Return a problem for each host whose etcd is an older release than the one that wrote the snapshot.

    Such an etcd may start, and silently ignore or misread what it does not know.
    """
    wrote = snapshot.etcd_version
    return [
        Problem(
            "snapshot-too-new",
            facts.name,
            f"The snapshot {snapshot.label} was written by etcd {wrote}, but this host has etcd {own}.",
            f"Install etcd {wrote} on every host, or restore a snapshot that this version wrote.",
        )
        for facts in hosts
        if not facts.version_unconfirmed
        and (own := facts.machine.etcd_version)
        and () < release_of(own) < release_of(wrote)
    ]


def restore_tool_version(facts: HostFacts) -> str:
    """Return the version of the program that runs `snapshot restore` on a host; empty if there is none.

    The survey has run that program, unless `Machine.tools_assumed` is set. The image is then taken to be complete, and
    this is checked once its programs are extracted, before anything is stopped.
    """
    machine = facts.machine
    can = capabilities(machine.etcd_version)
    utility = machine.etcdutl_version or (machine.etcd_version if machine.tools_assumed else "")
    if can.needs_etcdutl:  # that of an older release does not know the storage format
        return utility if release_of(utility) >= release_of(machine.etcd_version) else ""
    return (utility if can.has_etcdutl else "") or machine.etcdctl_version


def check_etcdutl(facts: HostFacts) -> list[Problem]:
    """Return a problem if this etcd version reads snapshots only with etcdutl, and the host has no suitable one."""
    machine = facts.machine
    if not capabilities(machine.etcd_version).needs_etcdutl or restore_tool_version(facts):
        return []
    found = facts.advisor.program_advice(facts).absence
    if machine.etcdutl_version:
        found = f"has the older version {machine.etcdutl_version}"
    summary = f"etcdutl {found}. etcd {machine.etcd_version} needs its etcdutl to verify or restore a snapshot."
    remedy = f"Install the etcdutl of etcd {machine.etcd_version} on the host, for example as /usr/local/bin/etcdutl."
    return [Problem("etcdutl-missing", facts.name, summary, remedy)]


def check_restore_tool(facts: HostFacts, *, bumps: bool) -> list[Problem]:
    """Return why the programs that were extracted from an image cannot make the restore that was planned."""
    version = restore_tool_version(facts)
    if (problems := check_etcdutl(facts)) or not bumps or capabilities(version).bumps_revision:
        return problems
    summary = f"The restore was planned with a revision bump, which this host's restore tool ({version}) cannot make."
    remedy = (
        f"Install the etcdctl or etcdutl of etcd {facts.machine.etcd_version} on the host, "
        "or set `etcd.bump_revision: false` in the inventory."
    )
    return [Problem("version-found-late", facts.name, summary, remedy)]
