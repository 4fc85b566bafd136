"""Compare the objects in an API server's watch cache with the keys in etcd.

Each side is reduced on its host to a count and a hash of the sorted names and revisions, so memory does not grow with the
cluster. A list from the cache states the revision that it reflects, so writes during the comparison do not disturb it.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterable
from dataclasses import dataclass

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


_SUMMARIZE = r"""set -o pipefail
export LC_ALL=C
summarize() {  # reads `! REVISION` and one line `NAME REVISION` per object, and prints: $1 REVISION COUNT HASH
  local lines
  lines=$({ sort -S 32M | awk '$1 == "!" {at = $2; next} {count++; print}
    END {print at, count + 0 > "/dev/stderr"}' | sha256sum; } 2>&1) || { echo "$lines" >&2; return 1; }
  echo "$1" ${lines%% -}
}
"""

_METADATA = "Accept: application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1"
# A list is one line of JSON. Split at braces, each object's metadata begins a line, with its fields in a fixed order.
_FROM_JSON = r"""tr '{' '\n' | awk -F '"' '
  $2 == "resourceVersion" && !listed++ {print "!", $4}
  $2 == "name" {
    space = ""; uid = ""
    for (i = 6; i <= 22 && i <= NF; i += 4) {
      if ($i == "namespace") space = $(i + 2) "/"
      if ($i == "uid") uid = $(i + 2)
      if ($i == "resourceVersion" && uid != "") {print space $4, $(i + 2); break}
    }
  }'"""


def cached_command(resources: Iterable[Resource]) -> str:
    """Return the command that lists objects from the watch cache, for `parse`. It needs `api.client`."""
    lines = [f"cached {one.name} /{one.group_path}/{one.name} || exit" for one in resources]
    return f"""{_SUMMARIZE}
cached() {{ PATIENCE=60 request "$2?resourceVersion=0" -f -H '{_METADATA}' | {_FROM_JSON} | summarize "$1"; }}
""" + "\n".join(lines)


def stored_command(prefix: str, wanted: Iterable[tuple[Resource, int]], *, reads_bounds: bool = False) -> str:
    """Return the command that lists keys in etcd, for `parse`. Each type has its revision; 0 is the current one.

    With `reads_bounds`, it needs the result of `bounds_input` on standard input.
    """
    lines = [f"keys {shlex.quote(f'{prefix}/{one.key}')} {at} | summarize {one.name} || exit" for one, at in wanted]
    return rf"""{CTL}{_SUMMARIZE}
{"mapfile -t bounds" if reads_bounds else "bounds=()"}
keys() {{  # prints the keys in directory $1 at revision $2. After a full page, the next begins with its last key.
  local from=$1/ at=$2 to page listed=
  for to in "${{bounds[@]}}" "${{1}}0"; do
    [[ $to == "$1"/?* || $to == "${{1}}0" ]] && [[ $from < $to ]] || continue
    while :; do
      page=$(PATIENCE=60s ctl get "$from" "$to" --keys-only --limit={PAGE} --rev="$at" -w fields) || return
      [ "$at" != 0 ] || at=$(sed -n 's/^"Revision" : //p' <<< "$page")
      awk -F '"' -v listed="$listed" -v skip=${{#1}} '$2 == "Key" {{key = $4}}
        $2 == "ModRevision" && key != listed {{print substr(key, skip + 2), substr($3, 4)}}' <<< "$page"
      [[ $page = *'"More" : true'* ]] || break
      from=$(awk -F '"' '$2 == "Key" {{key = $4}} END {{print key}}' <<< "$page"); listed=$from
    done
    from=$to
  done
  echo "! $at"
}}
""" + "\n".join(lines)


def bounds_input(bounds: Iterable[bytes]) -> bytes:
    """Return the bounds of the member's pages as `stored_command` reads them."""
    return b"".join(bound + b"\n" for bound in bounds if b"\0" not in bound)


def parse(output: str) -> dict[str, Listing]:
    """Return the listings in the output of either command, by type. Raises ValueError."""
    rows = (line.split() for line in output.splitlines())
    return {name: Listing(int(revision), int(count), digest) for name, revision, count, digest in rows}
