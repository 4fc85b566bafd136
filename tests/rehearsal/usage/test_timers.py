"""The commands and units of docs/guides/prepare.md, under the systemd of a lab host that acts as the control node."""

from __future__ import annotations

import re
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest
import yaml

from lab import Lab, wait
from requorum.offline.backups.format import list_backups
from tests.encrypted_backups import new_key
from tests.installs import PROJECT, build_wheel

CONTROL = "master-0"
"""Unlike the etcd hosts of other labs, a master has Python."""
SERVICES = "requorum-backup.service requorum-check.service"
TIMERS = "requorum-backup.timer requorum-check.timer"


def read_blocks(language: str) -> list[str]:
    guide = (PROJECT / "docs/guides/prepare.md").read_text(encoding="utf-8")
    section = guide.partition("\n## Schedule the backup and the check\n")[2].partition("\n## ")[0]
    return re.findall(rf"^```{language}\n(.*?)^```$", section, re.M | re.S)


def install_requorum(lab: Lab, tmp_path: Path) -> None:
    """Install the wheel and its extras for the host's Python. pip runs here, because the host has no package index."""
    lab.run(CONTROL, "python3 -m venv --without-pip /opt/requorum")
    python = lab.run(CONTROL, "ls /opt/requorum/lib").stdout.strip()
    packages = f"opt/requorum/lib/{python}/site-packages"
    pip = [sys.executable, "-m", "pip", "install", "--quiet", "--no-compile", "--only-binary=:all:"]
    target = [f"--python-version={python.removeprefix('python')}", f"--target={tmp_path / packages}"]
    # pip evaluates markers for its own Python, which may not need the backport.
    subprocess.run([*pip, *target, f"{build_wheel(tmp_path)}[s3,age]", "backports.zstd"], check=True, timeout=600)
    archive = subprocess.check_output(["tar", "-C", tmp_path, "--mode=a+rX", "-c", packages])
    subprocess.run(lab.ssh_command(CONTROL, ["tar", "-C", "/", "-x"]), input=archive, check=True, timeout=120)
    script = f"sed '1c#!/opt/requorum/bin/python' /{packages}/bin/requorum"
    lab.run(CONTROL, f"{script} > /opt/requorum/bin/requorum && chmod 755 /opt/requorum/bin/requorum")


def write_inventory(lab: Lab, recipient: str, **backup: str) -> None:
    [addition] = read_blocks("yaml")
    inventory = yaml.safe_load(lab.inventory_path.read_text().replace(f"{lab.secrets}/", ""))
    del inventory["masters"]
    inventory["backup"] = yaml.safe_load(addition.replace("age1...", recipient))["backup"] | backup
    lab.run(CONTROL, "cat > /etc/requorum/prod.yaml", stdin=yaml.safe_dump(inventory))


def test_the_timers_of_the_guide(labs: Callable[..., Lab], tmp_path: Path, request: pytest.FixtureRequest) -> None:
    lab = labs(masters=1)

    def run(command: str, stdin: str | None = None) -> str:
        return lab.run(CONTROL, f"set -e\n{command}", stdin=stdin, timeout=300).stdout

    def show(name: str) -> list[str]:
        return run(f"systemctl show --value -p {name} {SERVICES}").split()

    def read_log() -> str:
        return run("journalctl --sync; journalctl -o cat -u 'requorum-*'")

    def read_metric(name: str) -> float:
        metrics = run("runuser -u nobody cat /var/lib/requorum/requorum.prom")
        [value] = re.findall(rf"^requorum_{name}\S* (\S+)$", metrics, re.M)
        return float(value)

    request.addfinalizer(lambda: print(read_log()))
    install_requorum(lab, tmp_path)
    create_user, enable = read_blocks("sh")
    run(create_user)
    recipient = new_key(tmp_path / "key.txt")
    write_inventory(lab, recipient)
    for name in ("id_ed25519", "known_hosts"):
        run(f"cd /etc/requorum; umask 077; cat > {name}; chown requorum {name}", (lab.secrets / name).read_text())
    for unit in read_blocks("ini"):
        run(f"cat > {unit.splitlines()[0].removeprefix('# ')}", unit)
    assert "requorum" not in run(f"cd /etc/systemd/system; systemd-analyze verify {SERVICES} {TIMERS} 2>&1")

    run(enable)
    assert run(f"systemctl is-enabled {TIMERS}").split() == ["enabled", "enabled"]
    assert read_metric("check_success") == 1
    first = read_metric("backup_timestamp_seconds")

    # Old stamps make the unchanged timers elapse at once, as after a day with the machine off.
    lab.etcdctl("etcd-0", "put written later")
    written = lab.client("etcd-0").revision()
    run(f"systemctl stop {TIMERS} {SERVICES}; touch -d yesterday /var/lib/systemd/timers/stamp-requorum-*")
    previous = show("ExecMainPID")[0]
    run("systemctl start requorum-backup.timer")
    wait.until(lambda: show("ExecMainPID")[0] != previous, "the timer starts the backup", 90, every=0.2)
    run("systemctl start requorum-check.timer")  # its service must wait for the backup
    wait.until(lambda: read_metric("backup_timestamp_seconds") > first, "the check sees a new backup", 240, every=1)
    wait.until(lambda: "activating" not in show("ActiveState"), "both services have ended", 60, every=0.5)
    assert show("Result") == ["success", "success"]
    backups = list_backups(lab.record.upper(lab.host(CONTROL)) / "var/lib/requorum/backups", lab.record.spec.name)
    newest = max(backups, key=lambda backup: backup.manifest.revision)
    assert newest.manifest.revision >= written  # the master writes too
    assert (newest.manifest.recipients, newest.damage()) == ((recipient,), [])
    run(f"systemctl stop {TIMERS} {SERVICES}")

    # Both services read the AWS variables, and fail if the store does. Nothing listens on this port.
    variables = ["AWS_ENDPOINT_URL=http://127.0.0.1:9", "AWS_EC2_METADATA_DISABLED=true"]
    variables += ["AWS_ACCESS_KEY_ID=timers", "AWS_SECRET_ACCESS_KEY=never-in-the-log"]
    run("cat > /etc/requorum/environment", "\n".join(variables) + "\n")
    assert show("EnvironmentFiles").count("/etc/requorum/environment") == 2
    write_inventory(lab, recipient, to="s3://ops/etcd")
    run(f"! systemctl start {SERVICES}")
    assert show("ExecMainStatus") == ["1", "1"]
    assert read_metric("check_success") == 0
    assert "the S3 server is unreachable" in " ".join(read_log().split())
    assert "never-in-the-log" not in read_log()
