"""Give a lab an Ansible inventory, and read it back."""

import os
from collections.abc import Sequence
from pathlib import Path

from lab import Lab
from lab.spec import Host
from tests.ansible_core import Ansible, assert_left
from tests.rehearsal.helpers.runbook_runs import declared_lost, reports_of


class Inventories:
    """Requorum's inventory of a lab, and the Ansible inventory that it refers to."""

    def __init__(self, lab: Lab, folder: Path, name: str, content: bytes, *, lost: Sequence[str] = ()) -> None:
        self.ansible, self.content = folder / name, content
        self.ansible.write_bytes(content)
        self.ansible.chmod(0o640)
        self.before = Ansible(self.ansible)
        self.requorum = folder / "ours.yaml"
        declared_lost(lab, lost, self.requorum)
        with self.requorum.open("a", encoding="utf-8") as file:
            file.write(f"ansible_inventory: {self.ansible}\n")
        self.record = reports_of(lab) / lab.record.spec.name / "ansible-inventory.json"

    def assert_unchanged(self) -> None:
        assert self.ansible.read_bytes() == self.content
        assert oct(self.ansible.stat().st_mode & 0o777) == "0o640"
        assert os.listdir(self.ansible.parent).count(self.ansible.name) == 1
        assert not [one for one in self.ansible.parent.iterdir() if "requorum" in one.name]
        assert not self.record.exists()

    def assert_lists_only(self, survivor: Host) -> None:
        """Assert that Ansible finds only this host in [etcd], and everything else as it was."""
        after = Ansible(self.ansible)
        assert after.direct["etcd"] == [survivor.name]
        assert_left(self.before, after, set(self.before.direct["etcd"]) - {survivor.name})
