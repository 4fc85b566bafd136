"""Changes of files."""

from __future__ import annotations

import base64
import difflib
import hashlib
from dataclasses import dataclass, replace
from typing import ClassVar

from requorum.changes.base import LABELLED, UNFINISHED, ClientChange, new_file, quote
from requorum.etcd.config import env_file
from requorum.facts import marker, service
from requorum.facts.client_host import Facts
from requorum.facts.host import HostFacts
from requorum.platforms.flannel import facts as flannel_facts
from requorum.platforms.openshift import config
from requorum.platforms.openshift import facts as openshift_facts
from requorum.remote import redact
from requorum.runtimes.static_pod import manifest


def atomic_write(written: str, *, mode: str = "0644", beside: str = '"$path"') -> str:
    """Shell: the file at ``$path`` becomes what `written` prints, whole: a cut leaves the old or the new one.

    It keeps its owner, mode and SELinux label, and a link to it stays a link. `mode` is that of a new file; `beside`:
    a word, the file beside which it is written first.
    """
    return f"""set -o pipefail
[ -L "$path" ] && [ -f "$path" ] && path=$(readlink -f "$path")
mkdir -p "$(dirname "$path")" || return 1
{new_file(beside)}
{written} > "$new" || {{ rm -f "$new"; return 1; }}
if [ -f "$path" ]; then
  chown --reference="$path" "$new" && chmod --reference="$path" "$new" || {{ rm -f "$new"; return 1; }}
  if {LABELLED} && [ "$(stat -c %C "$path")" != "$(stat -c %C "$new")" ]; then
    chcon --reference="$path" "$new" || {{ rm -f "$new"; return 1; }}
  fi
else
  chmod {mode} "$new" || {{ rm -f "$new"; return 1; }}
fi
sync "$new" && mv -fT "$new" "$path" && sync "$(dirname "$path")" || {{ rm -f "$new"; return 1; }}
"""


@dataclass(frozen=True)
class WriteFile(ClientChange):
    """Write a file whole: beside it, synced, with the owner, mode and SELinux label of the one it replaces."""

    path: str
    content: str
    before: str | None = None
    mode: str = "0644"

    _BESIDE: ClassVar[str] = '"$path"'

    def describe(self) -> str:
        old, new = (
            _bytes(text).decode("utf-8", "backslashreplace").splitlines(keepends=True)
            for text in (self.before or "", self.content)
        )
        lines = difflib.unified_diff(old, new, self.path if self.before is not None else "/dev/null", self.path, n=1)
        difference = "".join(line if line.endswith("\n") else line + "\n" for line in lines).rstrip()
        return redact(difference) or f"write {quote(self.path)}"  # the lines around an edit are the operator's own

    def test(self) -> str:
        return f'[ "$(sha256sum 2>/dev/null < {quote(self.path)})" = {quote(_sha(self.content) + "  -")} ]'

    def act(self) -> str:
        guard = ""
        if self.before is not None:
            guard = f"""[ "$(sha256sum < "$path")" = {quote(_sha(self.before) + "  -")} ] || {{
  echo "$path is not what it was when it was read: somebody else edits it" >&2; return 1; }}
"""
        return f"path={quote(self.path)}\n{guard}{atomic_write(self._written(), mode=self.mode, beside=self._BESIDE)}"

    def _written(self) -> str:
        """Shell: says the content."""
        return f"printf %s {_base64(_bytes(self.content))} | base64 -d"

    def after(self, facts: Facts) -> Facts:
        if isinstance(facts, HostFacts):
            if self.path == env_file.PATH:
                return replace(facts, conf=env_file.parse(self.content))
            if self.path == marker.PATH:
                return replace(facts, marker=marker.parse(self.content))
            if self.path == marker.FORCED_PATH:
                return replace(facts, forced_by=marker.parse(self.content))
        if facts.master and self.path == config.PATH:
            return replace(facts, master=replace(facts.master, config=config.parse(self.content)))
        if facts.master and self.path in openshift_facts.RESTART_PENDING:
            return replace(facts, master=facts.master.with_pending_restart(openshift_facts.RESTART_PENDING[self.path]))
        if facts.flannel and self.path in flannel_facts.FILES:
            return replace(facts, flannel=facts.flannel.with_file(self.path, self.content))
        return facts  # a drop-in counts once systemd has read it: ReloadUnits


@dataclass(frozen=True)
class EditFile(WriteFile):
    """Write a file whole, of which only what differs is sent: the rest may hold secrets, and a command is written down."""

    def _written(self) -> str:
        old, new = _bytes(self.before or ""), _bytes(self.content)
        same = _alike(old, new)
        behind = _alike(old[same:][::-1], new[same:][::-1])
        middle = _base64(new[same : len(new) - behind])
        return (
            f'{{ head -c {same} "$path" && printf %s {middle!r} | base64 -d && '
            f'tail -c +{len(old) - behind + 1} "$path"; }}'
        )


@dataclass(frozen=True)
class RemoveFile(ClientChange):
    """Remove one of Requorum's own files."""

    path: str

    def describe(self) -> str:
        return f"rm {quote(self.path)}"

    def test(self) -> str:
        return f"[ ! -e {quote(self.path)} ] && [ ! -L {quote(self.path)} ]"

    def act(self) -> str:
        return f"""folder=$(dirname {quote(self.path)})
rm -f {quote(self.path)} && sync "$folder" || return 1
rmdir "$folder" 2>/dev/null  # where it was the last one there: the folder was ours, too
return 0"""

    def after(self, facts: Facts) -> Facts:
        if isinstance(facts, HostFacts):
            if self.path == service.FORCE:
                return replace(facts, unit=replace(facts.unit, force_file=False))
            if self.path == facts.unit.runtime.fence:
                return replace(facts, unit=replace(facts.unit, fence_file=False))
            if self.path == marker.FORCED_PATH:
                return replace(facts, forced_by=None)
            if self.path == marker.PATH:
                return replace(facts, marker=None)
            if facts.unit.pod and self.path == manifest.KEPT:
                return replace(facts, unit=replace(facts.unit, pod=replace(facts.unit.pod, kept=None)))
        if facts.master and self.path == openshift_facts.ORIGINAL:
            return replace(facts, master=replace(facts.master, found=None))
        if facts.master and self.path in openshift_facts.RESTART_PENDING:
            return replace(facts, master=facts.master.settled(openshift_facts.RESTART_PENDING[self.path]))
        if facts.flannel and self.path in flannel_facts.FILES:
            return replace(facts, flannel=facts.flannel.with_file(self.path, None))
        return facts


@dataclass(frozen=True)
class RemoveUnfinished(ClientChange):
    """Remove what a kill in the middle of a write has left beside the file: a run that goes on writes it again, no abort does."""

    places: tuple[str, ...] = ("/etc/etcd", "/etc/origin", "/etc/sysconfig", "/etc/systemd/system", "/var/lib/requorum")

    def describe(self) -> str:
        return f"rm …{UNFINISHED} below {', '.join(map(quote, self.places))}"

    def _left(self) -> str:
        return f"find -H {' '.join(map(quote, self.places))} -xdev -type f -name {quote(f'*{UNFINISHED}')} 2>/dev/null"

    def test(self) -> str:
        return f'[ -z "$({self._left()})" ]'

    def act(self) -> str:
        return f"{self._left()} -delete\ntrue  # not every place is on every host"

    def after(self, facts: Facts) -> Facts:
        return facts


def _alike(one: bytes, other: bytes) -> int:
    """How many bytes both begin with."""
    shorter = min(len(one), len(other))
    return next((at for at in range(shorter) if one[at] != other[at]), shorter)


def _base64(content: bytes) -> str:
    return base64.b64encode(content).decode()


def _sha(text: str) -> str:
    return hashlib.sha256(_bytes(text)).hexdigest()


def _bytes(text: str) -> bytes:
    """UTF-8; bytes of a file that were none when it was read (a comment in Latin-1) are what they were."""
    return text.encode("utf-8", "surrogateescape")
