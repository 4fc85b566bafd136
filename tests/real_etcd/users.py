"""Send requests to a real member as different users."""

import subprocess
from dataclasses import dataclass

from tests.real_etcd.tail_cluster import Member

ROOT, APP, NOBODY = "root:a pass:word", "app:other", ""


@dataclass
class Etcdctl:
    member: Member

    def __call__(self, user: str, *words: str, stdin: str = "") -> str:
        """Return the output, or "" if etcd refuses."""
        line = [self.member.etcd.folder / "etcdctl", f"--endpoints=127.0.0.1:{self.member.client_port}", *words]
        variables = {"ETCDCTL_API": "3", **({"ETCDCTL_USER": user} if user else {})}
        done = subprocess.run(line, input=stdin, env=variables, capture_output=True, text=True, check=False, timeout=60)
        return "" if done.returncode else done.stdout

    def each(self, user: str, *commands: str) -> list[bool]:
        return [bool(self(user, *command.split())) for command in commands]
