"""Measure the floor, a recovery by the bare commands, by running `floor.sh` on a lab."""

from pathlib import Path
from tempfile import TemporaryDirectory

from bench.access import Access
from bench.timed import Timed, timed
from lab import Lab
from lab.spec import Host

SCRIPT = Path(__file__).with_name("floor.sh")


def recover(lab: Lab, access: Access, survivor: Host, *, serves_snapshot: bool) -> Timed:
    """Recover the hosts that have power with the bare commands. Raises LabError if they fail."""
    joiners = [host.name for host in lab.hosts if host != survivor and lab.is_on(host)]
    return run_script(lab, SCRIPT, "snapshot" if serves_snapshot else "copy", survivor.name, *joiners, access=access)


def run_script(lab: Lab, script: Path, *arguments: str, access: Access | None = None) -> Timed:
    """Time a script whose first argument is an SSH configuration for the lab, with one shared connection per host."""
    with TemporaryDirectory(prefix="rq-bench-") as folder:
        config = Path(folder) / "config"
        config.write_text(_ssh_config(lab, access or Access(lab), Path(folder)), encoding="utf-8")
        return timed(["bash", str(script), str(config), *arguments])


def _ssh_config(lab: Lab, access: Access, folder: Path) -> str:
    spec, secrets = lab.record.spec, lab.secrets
    hosts = ""
    for host in lab.hosts:
        address, port = access.servers[host.name]
        hosts += f"Host {host.name}\n  HostName {address}\n  Port {port}\n  HostKeyAlias {host.address}\n"
    return (
        f"{hosts}Host *\n"
        f"  User {spec.user}\n"
        f"  IdentityFile {secrets / 'id_ed25519'}\n"
        "  IdentitiesOnly yes\n"
        f"  UserKnownHostsFile {secrets / 'known_hosts'}\n"
        "  StrictHostKeyChecking yes\n"
        "  LogLevel ERROR\n"
        "  ControlMaster auto\n"
        f"  ControlPath {folder}/%C\n"
        "  ControlPersist yes\n"
    )
