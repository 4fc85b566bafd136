"""The shipped check of the group [etcd]."""

import runpy
from pathlib import Path

import pytest

from requorum.run.verdict import Verdict
from tests.unit.hosts.clients.ansible.ansible_machine import Machine

CHECKS = Path(__file__).parents[5] / "checks/test_3_member_lists.py"


def test_an_encrypted_inventory_is_skipped_and_does_not_pass(tmp_path: Path) -> None:
    machine = Machine(tmp_path)
    machine.hosts.write_text("$ANSIBLE_VAULT;1.1;AES256\n3031\n")
    _, group = machine.start_run(Verdict.HEALTHY)
    check = runpy.run_path(str(CHECKS))["test_ansible_inventory"]
    with pytest.raises(pytest.skip.Exception, match="encrypted"):
        check(group, cluster=None)
