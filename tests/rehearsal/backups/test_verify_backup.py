"""`requorum verify -i` starts an encrypted backup from S3 in a sandbox, and leaves the cluster as it was."""

import json
import subprocess
import sys
from pathlib import Path

import yaml

from lab import checksums, writer
from requorum.common.parsing.location import S3Url, parse_location
from requorum.offline.backups.stores.s3_client import S3Client
from tests.encrypted_backups import new_key
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.runbook_runs import HANGS, environment, written


def requorum(*arguments: object) -> dict:
    words = [sys.executable, "-m", "requorum", *map(str, arguments), "--json"]
    return json.loads(
        subprocess.run(words, env=environment(), stdout=subprocess.PIPE, timeout=HANGS, check=False).stdout
    )


def test_a_backup_is_started_in_a_sandbox(labs: Labs, s3_url: S3Url, tmp_path: Path) -> None:
    lab = labs(topology="container")
    key = tmp_path / "key"
    written(lab, 20)
    keys = len(writer.read_all(lab, lab.hosts[0]))
    saved = requorum("backup", "-i", lab.inventory_path, "--to", s3_url, "--encrypt-to", new_key(key))
    backup, before = parse_location(saved["directory"]), lab.checksums()

    inventory = tmp_path / "inventory.yaml"
    settings = yaml.safe_load(lab.inventory_path.read_text())
    settings["backup"]["to"] = str(s3_url)
    inventory.write_text(yaml.safe_dump(settings))
    test_newest = ("verify", "-i", inventory, "--identity", key, "--reports", tmp_path / "reports")
    newest = requorum(*test_newest)
    assert (newest["exit"], newest["restore_test"]["backup"], newest["restore_test"]["keys"]) == (0, str(backup), keys)
    phases = ["download and decryption", "verification", "transfer", "restore", "start"]
    assert list(newest["restore_test"]["seconds"]) == phases
    assert requorum("verify", newest["directory"])["class"] == "intact"
    assert checksums.changes(before, lab.checksums()) == []

    S3Client(s3_url).call("put_object", backup / "snapshot.db.zst.age", Body=b"age-encryption.org/v1\n")
    failed = requorum(*test_newest)
    assert (failed["exit"], failed["codes"]) == (1, ["backup-unusable"])
