"""Changes of the static pod that runs etcd: its manifest, where it lies, and what the node service makes of that."""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import ClassVar

from requorum.changes.base import Change, atomic_copy, quote
from requorum.changes.config import force_only_once
from requorum.changes.files import EditFile
from requorum.changes.service import CUT_STALLED, SERVES, started
from requorum.facts import manifest
from requorum.facts.client_host import Facts
from requorum.facts.host import HostFacts
from requorum.facts.manifest import KEPT
from requorum.facts.process import IS_RUNNING
from requorum.facts.runtime import ASIDE, FORCE_SHELL, LOG, MANIFEST, PARKED

GONE_SECONDS = 120
"""The node service looks at its folder every 20 s at the latest, and gives a container 30 s to end."""

STAYS_SECONDS = 60
"""The same 20 s and 30 s, and some more."""

_HELP = """
help_end() {  # the processes of $@, SECONDS after $begun
  [ "$helped" != KILL ] && [ $((SECONDS - begun)) -ge $([ -z "$helped" ] && echo 25 || echo 60) ] || return 0
  helped=$([ -z "$helped" ] && echo TERM || echo KILL)
  echo "etcd lives $((SECONDS - begun)) s after its manifest was changed: SIG$helped"
  kill -s "$helped" "$@" 2>/dev/null
}
begun=$SECONDS helped=
"""
"""Shell. A node service that has heard from no API since its own start ends no pod (kubelet: "skipping delete because sources
aren't ready yet", Kubernetes issue 59275), and without a quorum no API starts. What it does not end, it does not miss either."""

AWAY_SECONDS = 5
"""A container that is known to the node service is back within two; one that was helped to end is to stay away so long."""

_MOVE = f"""
move_manifest() {{  # to $1, by one rename, from wherever it lies; never over another one
  local from
  for from in {MANIFEST} {PARKED} {ASIDE}; do
    [ "$from" != "$1" ] && [ -f "$from" ] || continue
    [ "$from" != {ASIDE} ] || [ ! -f "$1" ] || continue  # an old copy that an operator has left there
    [ ! -e "$1" ] || {{
      echo "expected one manifest of etcd, found two: $from and $1; next: compare them, and take one away" >&2; return 1; }}
    mkdir -p "$(dirname "$1")" && [ "$(stat -c %d "$from")" = "$(stat -c %d "$(dirname "$1")")" ] || {{
      echo "expected $(dirname "$1") on the file system of $from, so that a move is one step" >&2; return 1; }}
    mv -T "$from" "$1" && sync "$(dirname "$1")" "$(dirname "$from")" || return 1
    [ "$from" = {MANIFEST} ] || rmdir "$(dirname "$from")" 2>/dev/null
    return 0
  done
  [ -f "$1" ] || {{ echo "expected a manifest of etcd at {MANIFEST} or $1, found none" >&2; return 1; }}
}}
"""


def _node_runs(node: str) -> str:
    return f"""systemctl is-active -q {node} || {{
  echo "expected {node} running, for it alone starts and ends static pods; found: $(systemctl is-active {node})" >&2
  echo "next: systemctl start {node}; journalctl -u {node}" >&2
  return 1
}}"""


@dataclass(frozen=True)
class ParkManifest(Change):
    """Stop etcd: move its manifest out of the folder that the node service runs, and wait until no process is left.

    No reboot brings it back, for nothing runs it there. `to` is a file outside of that folder: whatever lies in it is run.
    """

    node: str
    to: str = PARKED

    def describe(self) -> str:
        return f"mv {MANIFEST} {quote(self.to)}"

    def test(self) -> str:
        return f"{IS_RUNNING}\n[ ! -e {MANIFEST} ] && [ -f {self.to} ] && ! etcd_lives"

    def act(self) -> str:
        return f"""{_MOVE}{CUT_STALLED}
if etcd_lives; then
{_node_runs(self.node)}
fi
move_manifest {quote(self.to)} || return 1
{_HELP}
seen=$SECONDS
until holds && {{ [ -z "$helped" ] || [ $((SECONDS - seen)) -ge {AWAY_SECONDS} ]; }}; do
  if etcd_lives; then
    seen=$SECONDS
    # Those of pods alone: `etcd gateway`, or whatever else has that name, is not ours to end.
    pods=$(grep -lx etcd /proc/[0-9]*/comm 2>/dev/null | sed 's/comm$/cgroup/' |
      xargs -r grep -l kubepods 2>/dev/null | tr -dc '0-9\\n')
    [ -z "$pods" ] || help_end $pods
  fi
  if [ $((SECONDS - begun)) -gt {GONE_SECONDS} ]; then
    echo "expected no etcd process {GONE_SECONDS} s after its manifest was moved to {self.to}; found:" \\
      "$(grep -lx etcd /proc/[0-9]*/comm 2>/dev/null | tr '\\n' ' ')" >&2
    echo "next: journalctl -u {self.node} says what it does;" \\
      "an etcd that somebody has started outside of the pods is yours to end: kill PID" >&2
    return 1
  fi
  cut_stalled
  sleep 0.1
done"""

    @property
    def seconds(self) -> float:
        return GONE_SECONDS

    def after(self, facts: HostFacts) -> HostFacts:
        runtime = replace(facts.unit.runtime, manifest=self.to)
        sub = "its manifest is moved out"
        parked = replace(facts.unit, active="inactive", sub=sub, file_state="disabled", runtime=runtime)
        return replace(facts, unit=parked, processes=())


@dataclass(frozen=True)
class StartPod(Change):
    """Start etcd: move its manifest back, and wait until etcd serves (`serves`), or lives.

    A container that failed before may be in back-off, for up to five minutes; a restart of the node service ends that,
    and leaves what runs alone. Without one it may take a minute, too: the node service first tells the API of the pod, which
    waits for etcd.
    """

    node: str
    serves: bool = True
    patience: float = 120

    def describe(self) -> str:
        return f"mv {PARKED} {MANIFEST}"

    def test(self) -> str:
        return f"{SERVES}{IS_RUNNING}\n[ -f {MANIFEST} ] && etcd_lives{' && serves' if self.serves else ''}"

    def act(self) -> str:
        return f"""{_MOVE}{LOG}
trap '' PIPE  # what is said here may have no reader any more: the force is taken away all the same
{_node_runs(self.node)}
move_manifest {MANIFEST} || return 1
begun=$SECONDS cleared=
until holds; do
  if [ -z "$cleared" ] && [ $((SECONDS - begun)) -ge 15 ] && ! etcd_lives; then
    cleared=yes
    echo "no etcd process 15 s after its manifest was moved back: {self.node} is restarted, which ends a back-off," \\
      "if it is one; it may also wait for an API that has no etcd yet, some 30 s for each request"
    systemctl restart {self.node}
  fi
  if [ $((SECONDS - begun)) -ge {int(self.patience)} ]; then
    etcd_log 400 2>&1 | grep -iE 'panic:|fatal|no space|denied|cannot|error' | tail -n 8 >&2
    etcd_log 8 >&2
    {FORCE_SHELL}
    ! forced_by_us || move_manifest {PARKED}  # nobody else would keep the node service from forcing again and again
    return 1
  fi
  sleep 0.2
done{force_only_once(self.host) if self.serves else ""}"""

    @property
    def seconds(self) -> float:
        return self.patience

    def after(self, facts: HostFacts) -> HostFacts:
        runtime = replace(facts.unit.runtime, manifest=MANIFEST)
        state = "enabled" if runtime.node_at_boot else "disabled"
        there = replace(facts, unit=replace(facts.unit, file_state=state, runtime=runtime))
        return started(there) if self.serves else there


@dataclass(frozen=True)
class SaveManifest(Change):
    """Keep the manifest as it was found, owner and mode too, until its liveness probe is back.

    `sha256` is that of the manifest as it was read, and no other is kept: one that an earlier recovery has left there is
    not what was found, and one without its probe is not to take its place.
    """

    at: str
    sha256: str

    def describe(self) -> str:
        return f"cp -a {quote(self.at)} {KEPT}"

    def test(self) -> str:
        return f'[ "$(sha256sum 2>/dev/null < {KEPT})" = {quote(self.sha256 + "  -")} ]'

    def act(self) -> str:
        return f"""[ "$(sha256sum < {quote(self.at)})" = {quote(self.sha256 + "  -")} ] || {{
  echo {quote(self.at)}" is not what it was when it was read: somebody else edits it" >&2; return 1; }}
{atomic_copy(quote(self.at), KEPT)}"""

    def after(self, facts: HostFacts) -> HostFacts:
        pod = facts.unit.pod
        if pod is None:
            return facts
        return replace(facts, unit=replace(facts.unit, pod=replace(pod, kept=pod.manifest)))


@dataclass(frozen=True)
class EditManifest(EditFile):
    """Write the manifest anew. What is not yet whole has a name with a dot: the node service runs every other file."""

    _BESIDE: ClassVar[str] = '"$(dirname "$path")/.etcd"'

    def after(self, facts: Facts) -> Facts:
        if not isinstance(facts, HostFacts) or facts.unit.pod is None:
            return facts
        pod = replace(facts.unit.pod, manifest=manifest.parse(self.content, self.path))
        return replace(facts, unit=replace(facts.unit, pod=pod))


@dataclass(frozen=True)
class AwaitPod(Change):
    """Wait until a process (its number, and its start in clock ticks) is gone, and another lives, after an edit.

    The node service restarts the container of a manifest that changes. With `may_stay` the edit may have brought back what
    that last saw, or be long ago. So a process is right, too, that began after the edit, or is the same STAYS_SECONDS after it.
    """

    pid: int
    started: int
    may_stay: bool = False

    def describe(self) -> str:
        return f"wait until process {self.pid} has given way to one of the new manifest"

    def test(self) -> str:
        return f"""{IS_RUNNING}
old() {{ read -r stat 2>/dev/null < /proc/{self.pid}/stat && set -- ${{stat##*) }} && [ "${{20}}" = {self.started} ]; }}
right() {{  # the old process, by its age and the manifest's, in milliseconds
  local up now edited
  read -r up _ < /proc/uptime && now=$(date +%s%3N) && edited=$(stat -c %.3Y {MANIFEST}) || return 1
  edited=$((now - ${{edited/[.,]/}}))
  [ $((10#${{up/./}} * 10 - {self.started} * 1000 / $(getconf CLK_TCK))) -lt $edited ] || [ $edited -ge {STAYS_SECONDS}000 ]
}}
if old; then {"right" if self.may_stay else "false"}; else etcd_lives; fi"""

    def act(self) -> str:
        if self.may_stay:
            return "true"
        return f"""{_HELP}
until holds; do
  [ $((SECONDS - begun)) -lt {GONE_SECONDS} ] || return 1
  ! old || help_end {self.pid}
  sleep 0.1
done"""

    @property
    def seconds(self) -> float:
        return GONE_SECONDS

    def after(self, facts: HostFacts) -> HostFacts:
        return facts
