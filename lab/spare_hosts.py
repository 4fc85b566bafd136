"""Turn some of a lab's members into spare hosts, to which the cluster can grow or move."""

from collections.abc import Sequence
from pathlib import Path

from lab import wait
from lab.authority import FOLDER
from lab.cluster import Lab


def take_out(lab: Lab, names: Sequence[str]) -> None:
    """Turn members into hosts on which etcd is installed and configured, but stopped and without data."""
    lab.lead("etcd-0")
    for name in names:
        _remove_member(lab, name)
        lab.run(name, "systemctl stop etcd && rm -r /var/lib/etcd/member")


def _remove_member(lab: Lab, name: str) -> None:
    listed = lab.etcdctl("etcd-0", "member list").stdout.splitlines()
    member_id = next(line for line in listed if f"//{lab.host(name).address}:" in line).partition(",")[0]
    remove = f"member remove {member_id}"
    wait.until(lambda: lab.etcdctl("etcd-0", remove, check=False).returncode == 0, "the removal", 30)


def copy_ca(lab: Lab, to: str) -> None:
    """Give another host the CA of etcd-0, which cannot be retired while it has the only key."""
    archive = lab.run("etcd-0", f"tar -C / -czf - {FOLDER} | base64").stdout
    lab.run(to, "base64 -d | tar -C / -xzpf -", stdin=archive)


def inventory_of(lab: Lab, names: Sequence[str], to: Path) -> Path:
    """Write a copy of the lab's inventory that has only these hosts."""
    others = [f"{host.name}:" for host in lab.hosts if host.short not in names]
    lines = lab.inventory_path.read_text(encoding="utf-8").splitlines(keepends=True)
    to.write_text("".join(line for line in lines if not any(other in line for other in others)), encoding="utf-8")
    return to
