"""Change the operator's files on the control node, such as an Ansible inventory that lists the members."""

from dataclasses import dataclass
from typing import ClassVar

from requorum.common.parsing.secrets import redact_ini_inventory
from requorum.common.parsing.yaml_secrets import is_yaml_mapping, redact_yaml
from requorum.common.shell import sh
from requorum.hosts.changes.base import UNFINISHED, ScriptChange
from requorum.hosts.changes.files import WriteFile


@dataclass(frozen=True)
class EditLocalFile(WriteFile):
    """Like `WriteFile`, for an Ansible inventory. The diff shows hosts, groups and the names of variables.

    The temporary file is a dotfile, which Ansible skips if the whole directory is an inventory.
    """

    _BESIDE: ClassVar[str] = '"$(dirname "$path")/.$(basename "$path")"'

    def _redact(self, text: str) -> str:
        return redact_yaml(text) if is_yaml_mapping(text) else redact_ini_inventory(text)


@dataclass(frozen=True)
class RemoveUnfinishedLocalFile(ScriptChange):
    """Remove the temporary file of an interrupted `EditLocalFile`, which may contain secrets."""

    path: str

    def describe(self) -> str:
        return sh(t"rm …{UNFINISHED:raw} next to {self.path}")

    def _find_leftovers(self) -> str:
        return sh(t"""path=$(readlink -f {self.path}) hidden="$(dirname "$path")/.$(basename "$path")"
left=$(compgen -G "$hidden"{UNFINISHED})""")

    def test(self) -> str:
        return f'{self._find_leftovers()}\n[ -z "$left" ]'

    def act(self) -> str:
        return f'{self._find_leftovers()}\nrm -f "$hidden"{UNFINISHED}'


@dataclass(frozen=True)
class WriteLocalCopy(WriteFile):
    """Write a copy of an operator's file without showing a diff, which would be the whole file."""

    def describe(self) -> str:
        return sh(t"write {self.path}")

    def plan_values(self) -> dict[str, object]:
        return {"path": self.path, "mode": self.mode}

    def act(self) -> str:
        return f"umask 077\n{super().act()}"


@dataclass(frozen=True)
class CopyLocalFile(ScriptChange):
    """Copy a file with its owner and mode. Fails unless the copy has the checksum `sha256`."""

    source: str
    to: str
    sha256: str
    not_planned = ("sha256",)

    def describe(self) -> str:
        return sh(t"cp -a {self.source} {self.to}")

    def test(self) -> str:
        return sh(t'[ "$(sha256sum 2>/dev/null < {self.to})" = {self.sha256 + "  -"} ]')

    def act(self) -> str:
        return sh(t"""to={self.to}
(umask 077; mkdir -p "$(dirname "$to")") || return 1
cp -a -L -T {self.source} "$to.part" && sync "$to.part" || {{ rm -f "$to.part"; return 1; }}
[ "$(sha256sum < "$to.part")" = {self.sha256 + "  -"} ] || {{
  echo {self.source}" was changed by something else after Requorum read it" >&2; rm -f "$to.part"; return 1; }}
mv -fT "$to.part" "$to" && sync "$(dirname "$to")\"""")
