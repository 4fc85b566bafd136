"""How the control node reaches a lab's hosts: directly, or over a link. The hosts stay near each other."""

from collections.abc import Mapping
from pathlib import Path
from typing import Any

import yaml

from bench.link import Link, Traffic
from lab import Lab


class Access:
    def __init__(self, lab: Lab, link: Link | None = None, folder: Path | None = None) -> None:
        """With a link, an inventory that uses it is written to `folder`."""
        self._link = link
        self.inventory = lab.inventory_path
        self.servers = {host.name: (host.address, lab.record.spec.ssh_port) for host in lab.hosts}
        """The address and port of each host's sshd."""
        if link and folder:
            ports = {name: link.relay(*server) for name, server in self.servers.items()}
            self.servers = {name: ("127.0.0.1", port) for name, port in ports.items()}
            self.inventory = folder / "far.yaml"
            self.inventory.write_text(yaml.safe_dump(redirect_inventory(lab, ports)), encoding="utf-8")

    def traffic(self, since: float, until: float) -> Traffic | None:
        """Return the traffic between two Unix times; None without a link."""
        return self._link.traffic(since, until) if self._link else None


def redirect_inventory(lab: Lab, ports: Mapping[str, int]) -> dict[str, Any]:
    """Return the lab's inventory, with each host at its port on loopback."""
    document: dict[str, Any] = yaml.safe_load(lab.inventory_path.read_text(encoding="utf-8"))
    document["etcd"]["hosts"] = {name: {"address": "127.0.0.1", "ssh": {"port": port}} for name, port in ports.items()}
    return document
