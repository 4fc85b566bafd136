"""Changes that write, restore and remove files."""

import base64
import hashlib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import ClassVar

from requorum.common.parsing.diff import unified_hunks
from requorum.common.parsing.file_secrets import redact_env_file
from requorum.common.parsing.initial_cluster import with_sorted_members
from requorum.common.parsing.yaml_secrets import redact_yaml
from requorum.common.shell import call, quote, sh, shell_script
from requorum.etcd.config.traced import Span, join
from requorum.hosts.changes.base import (
    HAS_LABELS,
    UNFINISHED,
    ClientChange,
    ScriptChange,
    atomic_copy,
    new_file,
)
from requorum.hosts.facts import marker
from requorum.hosts.facts.client_host import Facts, with_clients
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.launchers.facts.config_files import beside, location
from requorum.remote import redact
from requorum.remote.script import UNLISTED


def atomic_write(written: str, *, mode: str = "0644", beside: str = '"$path"') -> str:
    """Return a shell snippet that atomically replaces the file at `$path` with the output of the command `written`.

    The file keeps its owner, mode and SELinux label, and a symbolic link to it stays a link. `mode` applies to a new file.
    `beside` is a shell word: the path next to which the temporary file is created.
    """
    functions = HAS_LABELS + shell_script("hosts/changes/atomic_write.sh")
    return f"""{functions}set -o pipefail
prepare_replaced_path || return 1
{new_file(beside)}
{written} > "$new" || {{ rm -f "$new"; return 1; }}
install_replacement "$new" {mode} || {{ rm -f "$new"; return 1; }}
"""


@dataclass(frozen=True)
class WriteFile(ClientChange):
    """Write a file atomically and sync it, keeping the owner, mode and SELinux label of the file that it replaces."""

    path: str
    content: str
    before: str | None = None
    """The content that the file must still have, if given. This detects a concurrent edit."""
    mode: str = "0644"
    """The mode of the file if it is new."""
    is_generated: bool = field(default=False, kw_only=True, repr=False, compare=False)
    """Requorum composed the content, and it has no secret.

    Any other content stays off the command line, and its diff shows only what the allow-list permits.
    """
    describes_run: bool = field(default=False, kw_only=True, repr=False, compare=False)
    """The content has the run's operator, or the state that it found. A plan then fixes only the path and the mode."""

    _BESIDE: ClassVar[str] = '"$path"'
    can_share_command = True

    @property
    def writes(self) -> str:
        return self.path

    def describe(self) -> str:
        diff = self._diff()
        if not diff:
            return sh(t"write {self.path}")
        source = self.path if self.before is not None else "/dev/null"
        return f"--- {source}\n+++ {self.path}\n{diff}"

    def plan_values(self) -> dict[str, object]:
        values: dict[str, object] = {"path": self.path, "mode": self.mode}
        if not self.describes_run:
            values["is_edit"] = self.before is not None
            values["diff"] = with_sorted_members(self._diff())
        return values

    def _diff(self) -> str:
        """Return the redacted hunks. They are computed from the real lines, so that a change of a redacted value still shows."""
        old, new = (_bytes(text).decode("utf-8", "backslashreplace") for text in (self.before or "", self.content))
        hunks = unified_hunks(old, new, str if self.is_generated else self._redact)
        return redact("\n".join(hunks).rstrip())

    def _redact(self, text: str) -> str:
        """Return what may be recorded of the file, line for line."""
        return redact_yaml(text) if self.path.endswith((".yaml", ".yml", ".json")) else redact_env_file(text)

    def test(self) -> str:
        return sh(t'[ "$(sha256sum 2>/dev/null < {self._target():raw})" = {_sha(self.content) + "  -"} ]')

    def _target(self) -> str:
        """Return the shell word for the file to write."""
        return quote(self.path)

    def _beside(self) -> str:
        """Return the shell word for the path next to which the temporary file is created."""
        return self._BESIDE

    def act(self) -> str:
        guard = ""
        if self.before is not None:
            guard = sh(t"""[ "$(sha256sum < "$path")" = {_sha(self.before) + "  -"} ] || {{
  echo "$path has changed since it was read: it is being edited outside Requorum" >&2; return 1; }}
""")
        # printf is a builtin, so only the script itself could show the content in `ps` and in sudo's log.
        heading = "" if self.is_generated else UNLISTED
        written = f"printf %s {base64.b64encode(_bytes(self.content)).decode()} | base64 -d"
        return f"{heading}path={self._target()}\n{guard}{atomic_write(written, mode=self.mode, beside=self._beside())}"

    def after(self, facts: Facts) -> Facts:
        if isinstance(facts, HostFacts):
            if self.path in facts.conf.source.paths:
                return replace(facts, conf=facts.conf.source.parse({**facts.conf.texts, self.path: self.content}))
            if self.path == marker.PATH:
                return replace(facts, marker=marker.parse(self.content))
            if self.path == marker.FORCED_PATH:
                return replace(facts, forced_by=marker.parse(self.content))
        # A systemd drop-in changes no fact until ReloadUnits is applied.
        return _with_client_file(facts, self.path, self.content)


@dataclass(frozen=True)
class RemoveFile(ClientChange):
    """Remove one of Requorum's own files."""

    path: str
    can_share_command = True

    @property
    def removes(self) -> str:
        return self.path

    def describe(self) -> str:
        return sh(t"rm {self.path}")

    def test(self) -> str:
        return sh(t"[ ! -e {self.path} ] && [ ! -L {self.path} ]")

    def act(self) -> str:
        return sh(t"""folder=$(dirname {self.path})
rm -f {self.path} && sync "$folder" || return 1
rmdir "$folder" 2>/dev/null  # if the directory is empty now, it was Requorum's too
return 0""")

    def after(self, facts: Facts) -> Facts:
        if isinstance(facts, HostFacts):
            if self.path == marker.FORCED_PATH:
                return replace(facts, forced_by=None)
            if self.path == marker.PATH:
                return replace(facts, marker=None)
            facts = replace(facts, unit=facts.unit.without_file(self.path))
        return _with_client_file(facts, self.path, None)


@dataclass(frozen=True)
class RemoveUnfinished(ClientChange):
    """Remove the temporary files of interrupted writes. A resumed recovery replaces them anyway, but an abort does not."""

    places: tuple[str, ...] = (
        "/etc/etcd",
        "/etc/kubernetes",
        "/etc/origin",
        "/etc/sysconfig",
        "/etc/systemd/system",
        "/var/lib/requorum",
    )
    files: tuple[str, ...] = ()
    """Files that were written elsewhere. The temporary file of a symlink is next to its target."""

    def describe(self) -> str:
        beside = f" and next to {', '.join(map(quote, self.files))}" if self.files else ""
        return f"rm *{UNFINISHED} under {', '.join(map(quote, self.places))}{beside}"

    def _find(self) -> str:
        beside = (sh(t'"$(readlink -m {path})"{UNFINISHED:raw}') for path in self.files)
        starts = " ".join([*map(quote, self.places), *beside])
        return sh(t"find -H {starts:raw} -xdev -type f -name {f'*{UNFINISHED}'} 2>/dev/null")

    def test(self) -> str:
        return f'[ -z "$({self._find()})" ]'

    def act(self) -> str:
        return f"{self._find()} -delete\ntrue  # not every host has all these directories"


def _with_client_file(facts: Facts, path: str, text: str | None) -> Facts:
    return with_clients(facts, *(client.with_file(path, text) for client in facts.clients.values()))


def _sha(text: str) -> str:
    return hashlib.sha256(_bytes(text)).hexdigest()


def _bytes(text: str) -> bytes:
    """Encode as UTF-8, restoring any bytes that were not UTF-8 when the file was read, such as a Latin-1 comment."""
    return text.encode("utf-8", "surrogateescape")


@dataclass(frozen=True)
class AssembleFile(ScriptChange):
    """Write a file atomically from new text and byte ranges of other files, which are not recorded."""

    path: str
    parts: tuple[Span | str, ...]
    sha256: str
    """The checksum of the result. It differs if one of the other files has changed since it was read."""
    like: str
    """The file whose owner, mode and SELinux label the new one gets."""
    reader: str = ""
    """The user who reads the file. If there is no such user, it is the owner of `reader_of`."""
    reader_of: str = ""
    """If given, the new file's directory is closed to all but root and the reader."""
    generated: Mapping[str, str] = field(default_factory=dict, repr=False, compare=False)
    """The surveyed text of the units that Quadlet has generated, by path.

    Quadlet may reorder a unit's options at each reload, so the host cannot cut these parts from its own file.
    They are sent with the script instead.
    """
    can_share_command = True
    not_planned = ("parts", "sha256")

    @classmethod
    def of(
        cls,
        host: str,
        path: str,
        parts: Sequence[Span | str],
        texts: Mapping[str, str],
        generated: Mapping[str, str],
        **access: str,
    ) -> AssembleFile:
        """Return the change for parts whose ranges count the characters of `texts` and `generated`."""
        texts = {**texts, **generated}

        def in_bytes(span: Span) -> Span:
            text = texts[span.path]
            return Span(span.path, len(_bytes(text[: span.start])), len(_bytes(text[: span.end])))

        ranges = tuple(part if isinstance(part, str) else in_bytes(part) for part in parts)
        return cls(host, path, ranges, _sha(join(parts, texts)), generated=generated, **access)

    @property
    def writes(self) -> str:
        return self.path

    def describe(self) -> str:
        heading = sh(t"write {self.path}") + (f" from {', '.join(self._sources)}, with:" if self._sources else ":")
        return "\n".join([heading, *(f"+{line}" for line in self._new_lines)])

    def plan_values(self) -> dict[str, object]:
        new_text = with_sorted_members("\n".join(self._new_lines))
        return super().plan_values() | {"sources": self._sources, "new_text": new_text}

    @property
    def _sources(self) -> list[str]:
        return list(dict.fromkeys(part.path for part in self.parts if isinstance(part, Span)))

    @property
    def _new_lines(self) -> list[str]:
        return [line for part in self.parts if isinstance(part, str) for line in part.strip().splitlines()]

    def test(self) -> str:
        return sh(t'[ "$(sha256sum 2>/dev/null < {self.path})" = "{self.sha256:raw}  -" ]')

    def act(self) -> str:
        functions = HAS_LABELS + shell_script("hosts/changes/assemble_file.sh")
        prepare = call("prepare_assembled_path", self.path, self.reader, self.reader_of)
        install = call("install_assembled_file", self.path, self.sha256, self.like)
        heading = UNLISTED if self.generated else ""
        return f"""{heading}{functions}{prepare} || return 1
{new_file(quote(self.path))}
{{ {self._print_parts()}; }} > "$new"
{install} "$new" || {{ rm -f "$new"; return 1; }}"""

    def _print_parts(self) -> str:
        """Return the shell command that prints the content."""
        commands = []
        for part in self.parts:
            if isinstance(part, str):
                commands.append(sh(t"printf %s {part}"))
            elif part.path in self.generated:
                content = _bytes(self.generated[part.path])[part.start : part.end]
                commands.append(sh(t"printf %s {base64.b64encode(content).decode()} | base64 -d"))
            else:
                commands.append(sh(t"head -c {part.end:raw} {part.path} | tail -c +{part.start + 1:raw}"))
        return " && ".join(commands)


@dataclass(frozen=True)
class RestoreFile(ScriptChange):
    """Restore a file's content, owner and mode from a backup. It keeps its current SELinux label."""

    path: str
    backup: str
    sha256: str
    """The checksum of the backup."""
    instead: str
    """The checksum of the file to replace. A file with any other content is left alone."""
    not_planned = ("sha256", "instead")

    def describe(self) -> str:
        return sh(t"cp -a {self.backup} {self.path}")

    def test(self) -> str:
        path = location(self.path)
        return sh(t"""[ "$(sha256sum 2>/dev/null < {path:raw})" = {self.sha256 + "  -"} ] &&
  [ "$(stat -L -c '%u:%g %a' {path:raw})" = "$(stat -L -c '%u:%g %a' {self.backup})" ]""")

    def act(self) -> str:
        functions = shell_script("hosts/changes/restore_file.sh")
        return sh(t"""{functions:raw}path={location(self.path):raw} backup={self.backup}
require_restorable_file "$path" "$backup" {self.instead} {self.sha256} || return 1
[ -L "$path" ] && path=$(readlink -f "$path")
{atomic_copy('"$backup"', '"$path"', beside(self.path)):raw}""")
