"""Compare the objects in an API server's watch cache with the keys in etcd.

Each side is reduced on its host to a count and a hash of the sorted names and revisions, so memory does not grow with the
cluster. A list from the cache states the revision that it reflects, so writes during the comparison do not disturb it.
"""

from collections.abc import Iterable
from dataclasses import dataclass

from requorum.common.shell import assign, call, shell_script
from requorum.hosts.facts.shell import CTL


@dataclass(frozen=True, slots=True)
class Resource:
    name: str
    group_path: str
    key: str
    """The directory of its keys in etcd, below the API server's prefix."""


RESOURCES = (
    Resource("namespaces", "api/v1", "namespaces"),
    Resource("nodes", "api/v1", "minions"),
    Resource("pods", "api/v1", "pods"),
    Resource("configmaps", "api/v1", "configmaps"),
    Resource("secrets", "api/v1", "secrets"),
    Resource("services", "api/v1", "services/specs"),
    Resource("deployments", "apis/apps/v1", "deployments"),
)

PAGE = 5000
"""The most keys in one request. etcd loads their values too, so the bounds of `key_pages` also limit it in bytes."""


@dataclass(frozen=True, slots=True)
class Listing:
    revision: int
    count: int
    digest: str

    def has_same_objects(self, other: Listing) -> bool:
        """Return whether both have the same names, each with the same revision."""
        return (self.count, self.digest) == (other.count, other.digest)


_FUNCTIONS = shell_script("hosts/clients/kubernetes/objects.sh")


def cached_command(resources: Iterable[Resource]) -> str:
    """Return the command that lists objects from the watch cache, for `parse`. It needs `api.client`."""
    lines = [_FUNCTIONS]
    for resource in resources:
        path = f"/{resource.group_path}/{resource.name}"
        lines.append(call("summarize_cached_objects", resource.name, path) + " || exit")
    return "\n".join(lines)


def stored_command(prefix: str, wanted: Iterable[tuple[Resource, int]], *, reads_bounds: bool = False) -> str:
    """Return the command that lists keys in etcd, for `parse`. Each type has its revision; 0 is the current one.

    With `reads_bounds`, it needs the result of `bounds_input` on standard input.
    """
    lines = [CTL + _FUNCTIONS + assign(page_keys=PAGE)]
    if reads_bounds:
        lines.append("mapfile -t bounds")
    for resource, revision in wanted:
        directory = f"{prefix}/{resource.key}"
        lines.append(call("summarize_stored_objects", resource.name, directory, revision) + " || exit")
    return "\n".join(lines)


def bounds_input(bounds: Iterable[bytes]) -> bytes:
    """Return the bounds of the member's pages as `stored_command` reads them."""
    return b"".join(bound + b"\n" for bound in bounds if b"\0" not in bound)


def parse(output: str) -> dict[str, Listing]:
    """Return the listings in the output of either command, by type. Raises ValueError."""
    rows = (line.split() for line in output.splitlines())
    return {name: Listing(int(revision), int(count), digest) for name, revision, count, digest in rows}
