"""Record what a release stores, for the tests in tests/unit/compat. recordings.py there describes the result.

List the release in tests/releases.py. Then run this as root, and commit tests/unit/compat/recorded.tar.xz:

    pytest tests/rehearsal/releases/record.py

It takes about a minute for each release that the archive lacks, and is no part of the suite.
"""

import json
import shutil
import subprocess
import tempfile
from pathlib import Path

import pytest

from lab import Lab, inventory
from lab.spec import Host
from requorum.common.fetched import FETCHED
from tests.encrypted_backups import new_key
from tests.rehearsal.helpers.interruptions import At
from tests.rehearsal.helpers.released_runs import Release
from tests.rehearsal.helpers.runbook_runs import Done, written
from tests.releases import FIRST, RELEASES, SECOND
from tests.unit.compat import recordings
from tests.unit.compat.recordings import CONF, KEYS, Recording

LIST_FILES = "find /etc /run /var/lib/requorum -xdev -type f -path '*requorum*' ! -path '/run/lock/*'"
UNRECORDED = [commit for commit in RELEASES if commit not in recordings.list_recorded()]


@pytest.mark.parametrize("commit", UNRECORDED)
def test_record(lab3: Lab, commit: str, tmp_path: Path) -> None:
    release = Release(commit, tmp_path)
    directory = tmp_path / "recordings" / commit
    directory.mkdir(parents=True)
    signing = make_signing_key(tmp_path / "key", directory / "signers")
    written(lab3, KEYS)
    lab3.break_hosts(lab3.hosts[1:], "destroyed", reboot_survivor=True)
    originals = {host: lab3.run(host, f"cat {CONF}").stdout for host in lab3.hosts}

    if commit != FIRST:
        shutil.copy(release.run(lab3, "--plan").folder / "plan.json", directory)
        # A bump leaves copies of the data on the survivor, which could not be put on another cluster.
        inventory.set_bump_revision(lab3.inventory_path, False)

    killed = kill_before_the_forced_start(lab3, release)
    hosts = [describe_host(lab3, host, originals[host]) for host in lab3.hosts]
    (directory / "hosts.json").write_text(json.dumps(hosts, indent=1), encoding="utf-8")
    keep_killed_run(release, killed.folder, directory)

    finished = release.run(lab3, beside=signing)
    assert finished.exit == 0, finished.output
    keep_finished_run(finished.folder, finished.copies, directory)

    if commit != FIRST:
        encryption = [] if commit == SECOND else ["--encrypt-to", new_key(directory / "identity")]
        release.python("-m", "requorum", "backup", "-i", lab3.inventory_path, "--to", tmp_path / "backups", *encryption)
        keep_backups(tmp_path / "backups", directory)
    recordings.add(Recording(directory))


def make_signing_key(key: Path, signers: Path) -> dict[str, str]:
    """Create a key and its file of allowed signers. Return the variables that make a run sign with it."""
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-C", "", "-f", key], check=True)
    signers.write_text(f"approver@example.com {key.with_suffix('.pub').read_text()}")
    return {"REQUORUM_SIGNING_KEY": str(key)}


def kill_before_the_forced_start(lab: Lab, release: Release) -> Done:
    """At this point, everything is in place that an abort can still undo."""
    if release.commit == FIRST:  # Its saboteur can only count commands.
        return release.sabotage(lab, {"point": "test_force_new_cluster[etcd-0.example.com] change 8", "how": "before"})
    return release.kill(lab, before=At("force_new_cluster", "StartEtcd"))


def describe_host(lab: Lab, host: Host, original_conf: str) -> dict[str, object]:
    paths = [CONF, *lab.run(host, LIST_FILES).stdout.splitlines()]
    files = {path: lab.run(host, f"cat {path}").stdout for path in paths}
    return {"name": host.name, "peer_url": host.peer_url, "original_conf": original_conf, "files": files}


def keep_killed_run(release: Release, folder: Path, directory: Path) -> None:
    """Keep the run, and what the release's own reader finds in it."""
    shutil.copytree(folder, directory / "runs" / folder.name, ignore=shutil.ignore_patterns(FETCHED))
    # The preview has no `requorum report`, and 0.10.0 has dropped the module that it replaced.
    has_module = (release.checkout / "requorum/audit/__main__.py").exists()
    command = ["requorum.audit"] if has_module else ["requorum", "report"]
    with tempfile.TemporaryDirectory() as temporary:
        copy = shutil.copytree(folder, Path(temporary, folder.name))
        release.python("-m", *command, copy)
        shutil.copy(copy / "summary.json", directory / "killed.json")


def keep_finished_run(folder: Path, copies: Path, directory: Path) -> None:
    left_out = shutil.ignore_patterns(FETCHED, "report.html", "allure-results")
    shutil.copytree(folder, directory / "runs" / folder.name, ignore=left_out)
    shutil.copytree(copies, directory / "fetched", ignore=shutil.ignore_patterns("*-config.tar.gz"))


def keep_backups(backups: Path, directory: Path) -> None:
    shutil.copytree(backups, directory / "backups", ignore=shutil.ignore_patterns("*-config.tar.gz*", ".*"))
