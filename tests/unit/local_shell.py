"""A fake host that runs scripts with the local bash, without SSH."""

import os
import subprocess
import tempfile
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path

from requorum.etcd.config import env_file
from requorum.hosts.launchers.facts import preamble
from requorum.remote.channel import Sink
from requorum.remote.script import exports
from tests import needs


@dataclass(frozen=True)
class Said:
    """A command's exit code and output."""

    exit: int
    stdout: str
    stderr: str
    truncated: bool = False
    command: str = ""


class StreamsByFetch:
    """Gives a fake host the method `stream`, which passes on what its `fetch` receives."""

    def stream(self, script: str, open_sink: Callable[[], Sink], *, seconds: float, size: int, to: Path) -> None:
        self.announced_size = size
        with tempfile.TemporaryDirectory() as directory:
            self.fetch(script, received := Path(directory, "received"), seconds=seconds)
            sink = open_sink()
            with received.open("rb") as file:
                while block := file.read(100_000):
                    sink.write(block)


@dataclass
class LocalShell(StreamsByFetch):
    """Run scripts with bash, and record them."""

    name = "localhost"
    stands_in: Path | None = None
    """A directory of fake commands, put first in PATH."""
    alone: bool = False
    """Hide other processes from the script: another test may be running an etcd."""
    asked: list[str] = field(default_factory=list)
    """The scripts that were run."""
    variables: Mapping[str, str] = field(default_factory=dict)
    """Exported to every script, as `Remote` does."""

    def run(self, script: str, *, seconds: float = 60, change: bool = False, clients_data: bool = False) -> Said:
        self.asked.append(script)
        path = "/usr/sbin:/usr/bin:/sbin:/bin"
        if self.stands_in is not None:
            path = f"{self.stands_in}:{path}"
        prefix = _hiding_processes() if self.alone else []
        done = subprocess.run(
            [*prefix, "bash"], input=script, capture_output=True, text=True, timeout=seconds, check=False,
            env={"PATH": path, "LC_ALL": "C", **self.variables},
        )  # fmt: skip
        return Said(done.returncode, done.stdout, done.stderr)

    def fetch(self, script: str, to: Path, *, seconds: float, size: int = 0) -> str:
        self.asked.append(script)
        with to.open("wb") as stream:
            subprocess.run(["bash"], input=script.encode(), stdout=stream, timeout=seconds, check=True)
        return ""


@cache
def _hiding_processes() -> list[str]:
    """Return the words that run a command in its own PID namespace. Skip the test if that is not allowed here."""
    options = ["--mount", "--pid", "--fork", "--mount-proc"]
    if os.geteuid() != 0:
        options.append("--map-current-user")
    needs.require_namespaces(*options)
    return ["unshare", *options]


def variables_of(text: str, path: str = env_file.PATH) -> dict[str, str]:
    """Return the shell variables of a host that has this environment file."""
    return preamble.variables(env_file.EnvFile(path).parse({path: text}), "etcd.service")


def in_data_dir(directory: object, script: str) -> str:
    """Return a script as it runs on a host that has this data directory."""
    return exports(variables_of(f"ETCD_DATA_DIR={directory}\n")) + script


def stand_in(directory: Path, name: str, script: str) -> Path:
    """Create a fake command in `directory`, and return the directory for use in PATH."""
    directory.mkdir(exist_ok=True)
    path = directory / name
    path.write_text(f"#!/bin/bash\n{script}\n")
    path.chmod(0o755)
    return directory
