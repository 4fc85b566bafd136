"""Reclaim space in the database of a running member.

etcd cannot be asked whether either change is needed. Both are harmless to repeat, so they are applied every time.
"""

from __future__ import annotations

from dataclasses import dataclass, field

from requorum.changes.base import ScriptChange

_COMPACT = """compact() {  # returns once this member has removed the records, even those of an earlier compaction
  local output
  output=$(ctl compaction --physical "$1" 2>&1) || [[ $output == *"has been compacted"* ]] || {
    echo "$output" >&2; return 1; }
}"""


@dataclass(frozen=True)
class _Maintenance(ScriptChange):
    patience: int = field(repr=False)
    """The seconds that each request may take."""

    def test(self) -> str:
        return '[ -n "$finished" ]'

    @property
    def seconds(self) -> float:
        return 2 * self.patience


@dataclass(frozen=True)
class Compact(_Maintenance):
    """Drop every revision before the current one, on all members. The files keep their size."""

    def describe(self) -> str:
        return "etcdctl compaction --physical <current revision>"

    def act(self) -> str:
        return f"""{_COMPACT}
PATIENCE={self.patience}s
header=$(ctl get --consistency=l requorum/probe -w json) || return 1
[[ $header =~ '"revision":'([0-9]+) ]] || {{ echo "etcd did not report its revision." >&2; return 1; }}
compact "${{BASH_REMATCH[1]}}" && finished=yes"""


@dataclass(frozen=True)
class Defragment(_Maintenance):
    """Rewrite one member's database without its free pages. The member answers no request meanwhile.

    Each member compacts at its own pace, and records that it has not removed yet would be copied into the new file.
    Asking it for a compaction that has already happened waits for that work.
    """

    def describe(self) -> str:
        return "etcdctl defrag"

    def act(self) -> str:
        return f"{_COMPACT}\nPATIENCE={self.patience}s\ncompact 1 && ctl defrag >&2 && finished=yes"
