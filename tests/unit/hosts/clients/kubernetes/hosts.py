"""Manifests and a fake control plane host for the tests of the Kubernetes platform."""

import os
import shutil
import subprocess
from dataclasses import dataclass, field
from pathlib import Path

from requorum.hosts.clients.kubernetes.facts import COMPONENTS
from tests.unit.local_shell import LocalShell, Said, stand_in

LOOPBACK = "https://127.0.0.1:2379"


def manifest_text(*urls: str, component: str = "kube-apiserver", flags: tuple[str, ...] = ()) -> str:
    arguments = [component, *([f"--etcd-servers={','.join(urls)}"] if urls else []), *flags]
    command = "".join(f"    - {one}\n" for one in arguments)
    return f"kind: Pod\nmetadata:\n  name: {component}\nspec:\n  containers:\n  - command:\n{command}    image: x\n"


@dataclass
class FakeHost(LocalShell):
    """A shell with /etc/kubernetes in a temporary directory. Its kubelet is a fake that only records its restarts.

    The programs get a prefix of their own, so that no script can find a process that the test did not start.
    """

    root: Path = Path()
    prefix: str = f"t{os.getpid():x}-"
    started: list[subprocess.Popen[bytes]] = field(default_factory=list)

    @classmethod
    def create(cls, root: Path) -> FakeHost:
        host = cls(stands_in=stand_in(root / "tools", "systemctl", f'echo "$1" >> {root}/systemctl.log'), root=root)
        for component in COMPONENTS:
            urls = [LOOPBACK] if component == "kube-apiserver" else []
            host.write(f"manifests/{component}.yaml", manifest_text(*urls, component=component))
        host.write("admin.conf", "    client-key-data: a2V5\n")
        return host

    def _local(self, text: str) -> str:
        for component in COMPONENTS:
            text = text.replace(component, f"{self.prefix}{component}")
        return text.replace("/etc/kubernetes", str(self.root)).replace("/var/lib/requorum", str(self.root / "saved"))

    def path(self, name: str) -> Path:
        return self.root / self._local(name)

    def write(self, name: str, text: str) -> None:
        self.path(name).parent.mkdir(exist_ok=True)
        self.path(name).write_text(self._local(text) if "--etcd-servers" not in text or "bak" in name else text)

    def files(self, directory: str) -> list[str]:
        return sorted(path.name.removeprefix(self.prefix) for path in self.path(directory).glob("*"))

    def start(self, program: str) -> subprocess.Popen[bytes]:
        """Start a process of this name that ignores SIGTERM, as an API server without etcd does."""
        path = self.path(f"tools/{program}")
        path.symlink_to(shutil.which("bash") or "")
        pipe = subprocess.PIPE
        process = subprocess.Popen([path, "-c", "trap '' TERM; echo; read"], stdin=pipe, stdout=pipe)
        assert process.stdout
        process.stdout.readline()
        self.started.append(process)
        return process

    def end(self) -> None:
        for process in self.started:
            process.kill()
            process.communicate()

    @property
    def kubelet_restarts(self) -> list[str]:
        log = self.root / "systemctl.log"
        return [verb for verb in log.read_text().split() if "restart" in verb] if log.exists() else []

    def run(self, script: str, *, seconds: float, change: bool = False, clients_data: bool = False) -> Said:
        result = super().run(self._local(script), seconds=seconds)
        stdout, stderr = (
            text.replace(self.prefix, "").replace(str(self.root), "/etc/kubernetes")
            for text in (result.stdout, result.stderr)
        )
        return Said(result.exit, stdout, stderr)
