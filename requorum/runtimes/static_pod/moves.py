"""Move the manifest of etcd's static pod between the places of its profile, on the host and in a plan."""

from __future__ import annotations

from dataclasses import replace

from requorum.changes.service import started
from requorum.facts.containers.pod_profile import PodProfile
from requorum.facts.host import HostFacts


def define_move(profile: PodProfile) -> str:
    """Return the shell function `move_manifest DESTINATION`."""
    home, parked, aside = profile.places
    return f"""
move_manifest() {{  # renames the manifest to $1 from wherever it is, and never overwrites another
  local from
  for from in {home} {parked} {aside}; do
    [ "$from" != "$1" ] && [ -f "$from" ] || continue
    [ "$from" != {aside} ] || [ ! -f "$1" ] || continue  # an old copy left by an operator
    [ ! -e "$1" ] || {{
      echo "There are two etcd manifests: $from and $1. Compare them and remove one." >&2; return 1; }}
    mkdir -p "$(dirname "$1")" && [ "$(stat -c %d "$from")" = "$(stat -c %d "$(dirname "$1")")" ] || {{
      echo "Cannot move $from atomically: $(dirname "$1") must be on the same file system." >&2; return 1; }}
    mv -T "$from" "$1" && sync "$(dirname "$1")" "$(dirname "$from")" || return 1
    [ "$from" = {home} ] || rmdir "$(dirname "$from")" 2>/dev/null
    return 0
  done
  [ -f "$1" ] || {{ echo "There is no etcd manifest at {home} or $1." >&2; return 1; }}
}}
"""


def after_move_out(facts: HostFacts, to: str) -> HostFacts:
    """Return a host's simulated facts once its manifest is at `to` and etcd has exited."""
    runtime = replace(facts.unit.runtime, manifest=to)
    parked = replace(facts.unit, active="inactive", sub="manifest moved out", file_state="disabled", runtime=runtime)
    return replace(facts, unit=parked, processes=())


def after_move_back(facts: HostFacts, *, serves: bool) -> HostFacts:
    """Return a host's simulated facts once its manifest is in the manifest directory, and etcd serves if `serves`."""
    runtime = replace(facts.unit.runtime, manifest=facts.unit.runtime.profile.manifest)
    state = "enabled" if runtime.node_at_boot else "disabled"
    moved = replace(facts, unit=replace(facts.unit, file_state=state, runtime=runtime))
    return started(moved) if serves else moved
