"""The commands work on hosts that behave as RHEL 7 does. `lab.rhel7` says which programs are real."""

import subprocess
from pathlib import Path

import pytest

from lab import Lab
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.init_runs import init_and_follow
from tests.rehearsal.helpers.runbook_runs import assert_cluster_complete, assert_outcome, left_behind, run, written


@pytest.fixture
def lab(labs: Labs) -> Lab:
    return labs(rhel7=True, etcd="3.2")


@pytest.mark.always
def test_init_check_and_a_recovery(lab: Lab, tmp_path: Path) -> None:
    """One lost host is emptied. The other is newly installed, so the old OpenSSL has to issue its certificates."""
    versions = "systemctl --version; journalctl --version; openssl version; sed --version; etcd --version; sync / 2>&1"
    found = subprocess.run(lab.ssh_command("etcd-0", [versions]), capture_output=True, text=True, check=True).stdout
    for expected in ("systemd 219\nsystemd 219", "OpenSSL 1.0.2k", "sed) 4.2.2", "Version: 3.2.", "ignoring all"):
        assert expected in found

    keys = ("--identity-file", str(lab.secrets / "id_ed25519"), "--known-hosts", str(lab.secrets / "known_hosts"))
    checked = init_and_follow(tmp_path, "--from-host", f"root@{lab.hosts[0].address}", *keys)
    assert (checked.returncode, "verdict   healthy" in checked.stdout) == (0, True), checked.stdout

    writes = written(lab)
    lab.break_hosts(["etcd-1", "etcd-2"], "dead")
    lab.boot("etcd-1", wipe=True)
    lab.boot("etcd-2", new=True, certificates=False)
    done = run(lab)
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost")
    assert "ignoring all arguments" not in done.output
    assert_cluster_complete(lab, writes)
    assert left_behind(lab) == []
