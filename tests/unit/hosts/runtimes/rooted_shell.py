"""Apply changes below a temporary root directory."""

import hashlib
from dataclasses import dataclass, field
from pathlib import Path

from tests.unit.builders import name
from tests.unit.local_shell import LocalShell, Said, stand_in

HOST = name(0)


def sha256(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()


@dataclass
class Rooted:
    """A fake host whose files are under `root`. etcd counts as running while the file `lives` exists there."""

    root: Path
    shell: LocalShell = field(init=False)

    def __post_init__(self) -> None:
        self.shell = LocalShell(self.root / "bin")
        stand_in(
            self.root / "bin",
            "systemctl",
            f'cd {self.root}; echo "$*" >> asked; [ "$1" != is-active ] || [ ! -e down ]',
        )
        stand_in(self.root / "bin", "sleep", f"cd {self.root}; [ ! -e leaving ] || rm -f lives; exec /bin/sleep 0.01")
        stand_in(self.root / "bin", "master-logs", "echo panic: the log says why")

    def run(self, script: str, *, seconds: float, change: bool = False) -> Said:
        for path in ("/etc/etcd", "/etc/origin", "/var/lib/requorum"):
            script = script.replace(path, f"{self.root}{path}")
        before, there, rest = script.partition("holds() {\n")
        lives = f"etcd_lives() {{ [ -e {self.root}/lives ]; }}\nserves() {{ [ -e {self.root}/serves ]; }}\n"
        rest = rest.replace("\netcd_lives() {", "\n_etcd_lives() {").replace("\nserves() {", "\n_serves() {")
        rest = rest.replace("\nmember_pod_processes() {", "\n_member_pod_processes() {")
        return self.shell.run(f"{before}{lives}{there}{rest}" if there else script, seconds=seconds)

    def fetch(self, script: str, to: Path, *, seconds: float) -> str:
        raise NotImplementedError

    def put(self, path: str, text: str = "", mode: int = 0o600) -> Path:
        at = self.root / path.lstrip("/")
        at.parent.mkdir(parents=True, exist_ok=True)
        at.write_text(text)
        at.chmod(mode)
        return at

    def there(self, *paths: str) -> list[bool]:
        return [(self.root / path.lstrip("/")).exists() for path in paths]
