"""A fake host on which the real discovery command runs: its files and /proc are in a directory, and systemctl is a fake."""

import base64
import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from types import SimpleNamespace

from requorum.remote import Output
from tests.unit.local_shell import LocalShell, stand_in

_TOP = re.compile(r"(?<![\w./}$*])/(?=(etc|lib|usr|opt|run|srv|var|proc|nix)/|(root|home|tmp) )")
_SYSTEMCTL = """
case $1 in
  list-units) exit 0;;
  show) [ "$2" != docker.service ] || exec echo ActiveState=inactive
    while [ "$1" != -- ]; do shift; done; shift;;
  *) echo "the fake systemctl does not know $1" >&2; exit 1;;
esac
for unit; do cat "${0%/*}/$unit" 2>/dev/null || printf '%s\\n' "Id=$unit" ActiveState=inactive UnitFileState=; echo; done
"""


def printed_files(texts: Mapping[str, str | bytes]) -> str:
    """Return what the `conf` command prints for these files."""
    contents = {path: text.encode() if isinstance(text, str) else text for path, text in texts.items()}
    return "".join(f"file={base64.b64encode(content).decode()} {path}\n" for path, content in contents.items())


@dataclass
class FakeSystemdHost:
    """Runs batches in bash, with every system directory moved under `root`."""

    name = "h"
    host = SimpleNamespace(address="192.0.2.1")
    root: Path
    round_trips: int = 0
    printed: list[str] = field(default_factory=list)
    """The paths of the files whose content has left the host."""

    def write(self, texts: Mapping[str, str]) -> None:
        for path, text in texts.items():
            self._file(path).write_text(self._inside(text))

    def link(self, path: str, target: str) -> None:
        self._file(path).symlink_to(target)

    def state(self, unit: str, active: str, enabled: str, *, type_: str = "notify", load: str = "loaded") -> None:
        lines = f"Id={unit}", f"LoadState={load}", f"ActiveState={active}", f"UnitFileState={enabled}"
        self._file(f"/fakes/{unit}").write_text("\n".join((*lines, f"Type={type_}\n")))

    def process(self, pid: int, group: str, *arguments: str, name: str = "etcd") -> None:
        command = "".join(f"{word}\0" for word in (name, *arguments))
        for file, text in {"comm": f"{name}\n", "cmdline": command, "cgroup": f"0::{group}\n"}.items():
            self._file(f"/proc/{pid}/{file}").write_text(text)

    def batch(self, commands: Mapping[str, str], **_: object) -> dict[str, Output]:
        self.round_trips += 1
        self.write({"/proc/sys/kernel/hostname": "m1\n"})
        return {name: self.run(command) for name, command in commands.items()}

    def run(self, command: str, variables: Mapping[str, str] | None = None, **_: object) -> Output:
        if not (self.root / "fakes/podman").exists():  # A test must not reach this machine's own.
            stand_in(self.root / "fakes", "podman", "exit 125")
        shell = LocalShell(stand_in(self.root / "fakes", "systemctl", _SYSTEMCTL), variables=variables or {})
        said = shell.run(self._inside(command), seconds=30)
        stdout = re.sub(r"(?m)^file=(\S*) (.*)\n", self._file_outside, said.stdout.replace(str(self.root), ""))
        stdout = re.sub(r"(?m)(?<=^answer=)\S+", self._answer_outside, stdout)
        return Output(said.exit, stdout, said.stderr)

    def _file_outside(self, line: re.Match[str]) -> str:
        self.printed.append(line[2])
        return printed_files({line[2]: base64.b64decode(line[1]).replace(bytes(self.root), b"")})

    def _answer_outside(self, content: re.Match[str]) -> str:
        return base64.b64encode(base64.b64decode(content[0]).replace(bytes(self.root), b"")).decode()

    def _inside(self, text: str) -> str:
        return _TOP.sub(f"{self.root}/", text)

    def _file(self, path: str) -> Path:
        file = self.root / path.lstrip("/")
        file.parent.mkdir(parents=True, exist_ok=True)
        return file
