"""Measure the floor, a recovery by plain commands, by running `floor.sh` on a lab."""

from __future__ import annotations

import subprocess
from itertools import pairwise
from pathlib import Path
from tempfile import TemporaryDirectory

from bench.timed import Timed, timed
from lab import Lab
from lab.spec import Host

SCRIPT = Path(__file__).with_name("floor.sh")


def recover(lab: Lab, survivor: Host) -> Timed:
    """Recover the lab with the plain commands. Raises LabError if they fail."""
    return run_script(lab, SCRIPT, survivor.name, *(host.name for host in lab.hosts if host != survivor))


def run_script(lab: Lab, script: Path, *arguments: str) -> Timed:
    """Time a script whose first argument is an SSH configuration for the lab, with one shared connection per host."""
    with TemporaryDirectory(prefix="rq-bench-") as folder:
        config = Path(folder) / "config"
        config.write_text(_ssh_config(lab, Path(folder)), encoding="utf-8")
        try:
            return timed(["bash", str(script), str(config), *arguments])
        finally:
            for host in lab.hosts:  # close the shared connections that the script opened
                ssh = ["ssh", "-F", str(config), "-O", "exit", host.name]
                subprocess.run(ssh, capture_output=True, check=False)


def phases(output: str) -> list[tuple[str, float]]:
    """Parse the script's output into phases and their durations in seconds."""
    marks = [line.split(" ", 1) for line in output.splitlines()]
    return [(what, float(after) - float(at)) for (at, what), (after, _) in pairwise(marks)]


def _ssh_config(lab: Lab, folder: Path) -> str:
    spec, secrets = lab.record.spec, lab.secrets
    hosts = "".join(f"Host {host.name}\n  HostName {host.address}\n" for host in lab.hosts)
    return (
        f"{hosts}Host *\n"
        f"  User {spec.user}\n"
        f"  Port {spec.ssh_port}\n"
        f"  IdentityFile {secrets / 'id_ed25519'}\n"
        "  IdentitiesOnly yes\n"
        f"  UserKnownHostsFile {secrets / 'known_hosts'}\n"
        "  StrictHostKeyChecking yes\n"
        "  LogLevel ERROR\n"
        "  ControlMaster auto\n"
        f"  ControlPath {folder}/%C\n"
        "  ControlPersist 60\n"
    )
