"""What the rehearsals of the `data-only` runtime share. Each uses the inventory that `requorum init` writes."""

from collections.abc import Sequence
from pathlib import Path

from lab import Lab, inventory, wait
from lab.parallel import in_parallel
from lab.spec import Host
from lab.writer import Write
from tests.rehearsal.helpers.init_runs import requorum
from tests.rehearsal.helpers.restores import erase
from tests.rehearsal.helpers.runbook_runs import Done, assert_cluster_complete, assert_outcome, left_behind, run


def init(lab: Lab, directory: Path, *options: str) -> None:
    """Replace the lab's inventory with the one that `init` writes from the first host."""
    path = directory / "own.yaml"
    path.unlink(missing_ok=True)
    login = ["--from-host", f"root@{lab.hosts[0].address}"]
    login += ["--identity-file", str(lab.secrets / "id_ed25519"), "--known-hosts", str(lab.secrets / "known_hosts")]
    if lab.record.spec.past:  # Another application's etcd runs on the same hosts.
        options += ("--unit", inventory.name_units(lab.record)[lab.hosts[0]])
    done = requorum(directory, "init", *login, "--cluster", lab.record.spec.name, "-o", str(path), *options)
    assert done.returncode == 0, done.stdout
    text = f"{path.read_text()}\nconfirm: false\n"
    if lab.record.spec.past:  # Its WAL is purged, so a replay needs a backup to begin with.
        text += f"backup: {{to: {lab.record.backups}}}\n"
    lab.inventory_path.write_text(text)


def read_definitions(lab: Lab) -> list[str]:
    """Return what no run may change: each container's ID and restart policy, or supervisord's files."""
    if lab.record.spec.topology == "docker-run":
        command = "docker inspect --format '{{.Id}} {{.HostConfig.RestartPolicy}}' $(docker ps --all --quiet)"
    else:
        command = "find /etc/supervisor /opt/etcd -type f -printf '%p %C@\\n' | sort"
    return in_parallel(lambda host: lab.run(host, command).stdout, lab.hosts)


def start(lab: Lab, hosts: Sequence[Host]) -> None:
    """Start etcd as the operator would."""
    in_parallel(lambda host: lab.run(host, lab.runtime_of(host).start), hosts)


def empty(lab: Lab, hosts: Sequence[Host]) -> None:
    """Erase these members and start them again, so that their launcher has a failing etcd."""
    erase(lab, hosts)
    start(lab, hosts)
    if len(hosts) > len(lab.hosts) // 2:
        wait.until(lambda: not any(map(lab.healthy, lab.hosts)), "no member serves", 30)


def recover(lab: Lab, writes: list[Write], *arguments: str, verdict: str) -> Done:
    """Run a recovery. Assert that it ends with a complete cluster, and that it has changed nothing but data."""
    definitions = read_definitions(lab)
    done = run(lab, *arguments)
    print(done.output)
    assert_outcome(done, exit=0, outcome="recovered", verdict=verdict)
    assert_cluster_complete(lab, writes)
    assert left_behind(lab) == []
    assert read_definitions(lab) == definitions
    return done


def assert_survives_power_loss(lab: Lab, writes: list[Write]) -> None:
    """Assert that every member starts at boot, with its original command."""
    lab.break_hosts(lab.hosts, "data")
    lab.wait_healthy()
    assert_cluster_complete(lab, writes)
