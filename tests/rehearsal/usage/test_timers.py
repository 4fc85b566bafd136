"""The commands and units of docs/guides/prepare.md, under the systemd of a lab host that acts as the control node."""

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
from tests.rehearsal.helpers.consoles import copy_python

CONTROL = "master-0"
SERVICES = "requorum@backup.service requorum@check.service requorum@verify.service"
TIMERS = SERVICES.replace(".service", ".timer")
CLUSTERS = "/etc/requorum/clusters"
SUCCESSES = {"backup": "backup_success", "check": "check_success", "verify": "restore_test_success"}
UNREACHABLE = "cluster: down\nssh: {port: 1}\netcd: {hosts: {a.example.com: {address: 127.0.0.1}}}\n"


def read_blocks(language: str) -> list[str]:
    guide = (PROJECT / "docs/guides/prepare.md").read_text(encoding="utf-8")
    section = guide.partition("\n## Schedule the backup and the check\n")[2].partition("\n## ")[0]
    return re.findall(rf"^```{language}\n(.*?)^```$", section, re.M | re.S)


def install_requorum(lab: Lab, tmp_path: Path) -> None:
    """Install this Python, the wheel and its extras. pip runs here, because the host has no package index."""
    python = copy_python(lab, CONTROL, "/opt/python")
    lab.run(CONTROL, f"{python} -m venv --without-pip /opt/requorum")
    packages = f"opt/requorum/lib/{Path(python).name}/site-packages"
    pip = [sys.executable, "-m", "pip", "install", "--quiet", "--no-compile", f"--target={tmp_path / packages}"]
    subprocess.run([*pip, f"{build_wheel(tmp_path)}[s3,age]"], check=True, timeout=600)
    archive = subprocess.check_output(["tar", "-C", tmp_path, "--mode=a+rX", "-c", packages])
    subprocess.run(lab.ssh_command(CONTROL, ["tar", "-C", "/", "-x"]), input=archive, check=True, timeout=120)
    script = f"sed '1c#!/opt/requorum/bin/python' /{packages}/bin/requorum"
    lab.run(CONTROL, f"{script} > /opt/requorum/bin/requorum && chmod 755 /opt/requorum/bin/requorum")


def write_inventory(lab: Lab, recipients: list[str], **backup: str) -> None:
    [addition] = read_blocks("yaml")
    inventory = yaml.safe_load(lab.inventory_path.read_text().replace(f"{lab.secrets}/", "/etc/requorum/"))
    del inventory["masters"]
    inventory["backup"] = yaml.safe_load(addition)["backup"] | {"encrypt_to": recipients} | backup
    lab.run(CONTROL, f"cat > {CLUSTERS}/prod.yaml", stdin=yaml.safe_dump(inventory))


def test_the_timers_of_the_guide(labs: Callable[..., Lab], tmp_path: Path, request: pytest.FixtureRequest) -> None:
    lab = labs(masters=1)
    cluster = lab.record.spec.name

    def run(command: str, stdin: str | None = None) -> str:
        return lab.run(CONTROL, f"set -e\n{command}", stdin=stdin, timeout=300).stdout

    def show(name: str) -> list[str]:
        return run(f"systemctl show --value -p {name} {SERVICES}").split()

    def read_log() -> str:
        return run("journalctl --sync; journalctl -o cat -u 'requorum@*'")

    def read_metrics(command: str, name: str) -> dict[str, float]:
        """Return a metric's value for each cluster."""
        metrics = run(f"runuser -u nobody cat /var/lib/requorum/{command}.prom")
        pairs = re.findall(rf'^requorum_{name}{{cluster="([^"]+)"}} (\S+)$', metrics, re.M)
        return {cluster: float(value) for cluster, value in pairs}

    def read_successes() -> list[dict[str, float]]:
        return [read_metrics(command, name) for command, name in SUCCESSES.items()]

    def read_backup_time() -> float:
        return read_metrics("check", "backup_timestamp_seconds")[cluster]

    request.addfinalizer(lambda: print(read_log()))
    install_requorum(lab, tmp_path)
    create_user, create_timers, enable = read_blocks("sh")
    recipients = [new_key(tmp_path / name) for name in ("test.key", "offsite.key")]
    run(
        f'age-keygen() {{ (umask 077; cat > "$2"); }}\n{create_user}', (tmp_path / "test.key").read_text()
    )  # no age there
    write_inventory(lab, recipients)
    for name in ("id_ed25519", "known_hosts"):
        run(f"cd /etc/requorum; umask 077; cat > {name}; chown requorum {name}", (lab.secrets / name).read_text())
    for unit in read_blocks("ini"):
        run(f"cat > {unit.splitlines()[0].removeprefix('# ')}", unit)
    run(create_timers)
    assert "requorum" not in run(f"cd /etc/systemd/system; systemd-analyze verify {SERVICES} {TIMERS} 2>&1")

    run(enable)
    assert run(f"systemctl is-enabled {TIMERS}").split() == ["enabled"] * 3
    assert read_successes() == [{cluster: 1}] * 3
    first = read_backup_time()

    # Old stamps make the unchanged timers elapse at once, as after a day with the machine off.
    lab.etcdctl("etcd-0", "put written later")
    written = lab.client("etcd-0").revision()
    run(f"systemctl stop {TIMERS} {SERVICES}; touch -d yesterday /var/lib/systemd/timers/stamp-requorum@*")
    previous = show("ExecMainPID")[0]
    run("systemctl start requorum@backup.timer")
    wait.until(lambda: show("ExecMainPID")[0] != previous, "the timer starts the backup", 90, every=0.2)
    run("systemctl start requorum@verify.timer requorum@check.service")  # both must wait for the backup
    wait.until(lambda: "activating" not in show("ActiveState"), "the services have ended", 120, every=0.5)
    assert show("Result") == ["success"] * 3
    assert read_backup_time() > first
    assert read_metrics("verify", "restore_test_backup_timestamp_seconds") == {cluster: read_backup_time()}
    backups = list_backups(lab.record.upper(lab.host(CONTROL)) / "var/lib/requorum/backups", cluster)
    newest = max(backups, key=lambda backup: backup.manifest.revision)
    assert newest.manifest.revision >= written  # the master writes too
    assert (newest.manifest.recipients, newest.damage()) == (tuple(recipients), [])
    run(f"systemctl stop {TIMERS} {SERVICES}")

    # An unreachable cluster and a broken inventory fail each command, and hide no result.
    run(f"cd {CLUSTERS}; echo [ > broken.yaml; cat > down.yaml", UNREACHABLE)
    run(f"! systemctl start {SERVICES}")
    failures = {f"{CLUSTERS}/broken.yaml": 0, "down": 0}
    assert read_successes() == [{cluster: 1, **failures}] * 3
    assert len(re.findall(rf"^cluster .*\n\S+ +INVALID.*\ndown .*\n{cluster} ", read_log(), re.M)) == 3
    run(f"cd {CLUSTERS}; rm broken.yaml down.yaml")

    # Damage that leaves the size of the newest backup as it is fails the restore test.
    snapshot = run("ls /var/lib/requorum/backups/*/snapshot.db.zst.age | tail -n 1").strip()
    run(f"printf damage | dd of={snapshot} bs=1 seek=600 conv=notrunc; ! systemctl start requorum@verify")
    assert read_metrics("verify", "restore_test_success") == {cluster: 0}

    # The services read the AWS variables, and fail if the store does. Nothing listens on this port.
    variables = ["AWS_ENDPOINT_URL=http://127.0.0.1:9", "AWS_EC2_METADATA_DISABLED=true"]
    variables += ["AWS_ACCESS_KEY_ID=timers", "AWS_SECRET_ACCESS_KEY=never-in-the-log"]
    run("cat > /etc/requorum/environment", "\n".join(variables) + "\n")
    assert show("EnvironmentFiles").count("/etc/requorum/environment") == 3
    write_inventory(lab, recipients, to="s3://ops/etcd")
    run(f"! systemctl start {SERVICES}")
    assert show("ExecMainStatus") == ["1"] * 3
    assert read_successes() == [{cluster: 0}] * 3
    assert "s3://ops/etcd" in read_log()
    assert "never-in-the-log" not in read_log()
