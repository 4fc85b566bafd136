"""Lose every disk and the control node, and restore an encrypted backup from S3 with the commands that Requorum prints."""

import os
import re
import shlex
import subprocess
import sys
from pathlib import Path

import pytest
import yaml

from lab import Lab, wait
from requorum.common.parsing.location import S3Url
from tests.encrypted_backups import new_key
from tests.rehearsal.helpers.interruptions import At, kill
from tests.rehearsal.helpers.restores import assert_restored, assert_succeeded, erase, fill
from tests.rehearsal.helpers.runbook_runs import HANGS, environment, reports_of, run


def paste(command: str) -> None:
    variables = environment() | {"PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}"}
    words = ["bash", "-o", "pipefail", "-c", command]
    subprocess.run(words, env=variables, stdin=subprocess.DEVNULL, timeout=HANGS, check=True)


def back_up(inventory: Path, recipient: str) -> None:
    paste(shlex.join(["requorum", "backup", "-i", str(inventory), "--encrypt-to", recipient]))


def test_a_lost_site_is_restored_from_s3(
    lab3: Lab, s3_url: S3Url, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The restore follows an approved plan, is killed, and is resumed while S3 refuses the credentials."""
    key, inventory, temporary = tmp_path / "key", tmp_path / "inventory.yaml", tmp_path / "tmp"
    settings = yaml.safe_load(lab3.inventory_path.read_text())
    settings["backup"]["to"] = str(s3_url)
    inventory.write_text(yaml.safe_dump(settings))
    original = fill(lab3)
    back_up(inventory, new_key(key))

    lab3.power_off(*lab3.hosts)
    lab3.boot(*lab3.hosts, new=True, certificates=False)
    erase(lab3, lab3.hosts)
    for host in lab3.hosts:
        lab3.run(host, "rm -r /etc/etcd")
    temporary.mkdir()
    monkeypatch.setenv("TMPDIR", str(temporary))
    searched = run(lab3, inventory=inventory)
    advised = re.search(r"--restore '?s3://.* --identity KEY_FILE", searched.output)
    assert advised, searched.output
    restore = [*shlex.split(advised[0])[:-1], str(key)]

    blank = run(lab3, *restore, inventory=inventory)
    commands = set(re.findall(r"requorum extract .*", blank.output))
    assert len(commands) == 3, blank.output
    for command in commands:
        paste(command)

    planned = run(lab3, "--plan", *restore, inventory=inventory)
    assert planned.exit == 0, planned.output
    restore += ["--plan-file", f"{planned.folder}/plan.json"]
    kill(lab3, *restore, after=At(change="StageRestore"), inventory=inventory)
    wait.until(lambda: not list(temporary.glob("*/plain")), "the decrypted snapshot is removed", within=10)
    assert_succeeded(run(lab3, *restore, inventory=inventory, beside={"AWS_SECRET_ACCESS_KEY": "revoked"}))
    assert_restored(lab3, original)

    secrets = [key.read_text().split()[-1], os.environ["AWS_SECRET_ACCESS_KEY"], os.environ["AWS_ENDPOINT_URL"]]
    for file in filter(Path.is_file, reports_of(lab3).rglob("*")):
        assert not any(secret.encode() in file.read_bytes() for secret in secrets), file
