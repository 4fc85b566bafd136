"""etcd runs on dedicated hosts. Its clients, two masters and a node, are on client-only hosts."""

from collections.abc import Callable
from pathlib import Path

import pytest

from lab import Lab, checksums, flannel, masters
from lab.parallel import in_parallel
from lab.spec import Host
from tests.rehearsal.helpers.flannel_hosts import FLANNEL_START_TIME, endpoints
from tests.rehearsal.helpers.openshift_masters import (
    LIST_STATE_FILES,
    assert_masters_serve,
    configured_urls,
    create_service,
)
from tests.rehearsal.helpers.runbook_runs import (
    Done,
    assert_cluster_complete,
    assert_outcome,
    assert_undone,
    broken,
    chance,
    declared_lost,
    left_behind,
    run,
    written,
)
from tests.rehearsal.helpers.sabotage import sabotaged

Labs = Callable[..., Lab]
API_START_TIME = f"; systemctl show {masters.API} -p ExecMainStartTimestampMonotonic --value"
CONFIGS = f"{masters.CONFIG} {flannel.CONF}"
CONFIG_CHECKSUMS = f"sha256sum {CONFIGS} 2>/dev/null; stat -c '%U %a' {CONFIGS} 2>/dev/null"


@pytest.fixture
def external(labs: Labs) -> Lab:
    """Return a lab with three etcd hosts and three client-only hosts: two masters and a node, each with flanneld."""
    lab = labs(masters=2, nodes=1, flannel=True)
    masters.wait_ready(lab)
    flannel.wait_ready(lab)
    return lab


def lost_hosts(lab: Lab) -> list[str]:
    short = [host.short for host in lab.hosts]
    return sorted(chance("lost apart", len(short)).sample(short, 2))


def survivor_of(lab: Lab) -> Host:
    return next(host for host in lab.hosts if host.short not in lost_hosts(lab))


def on_client_hosts(lab: Lab, command: str) -> list[str]:
    """Run a command on each client-only host that is powered on, and return the outputs."""
    return in_parallel(lambda host: lab.run(host, command, check=False).stdout,
                       [host for host in lab.record.beside if lab.is_on(host)])  # fmt: skip


def assert_restored(lab: Lab, done: Done, before: list[str]) -> None:
    """Assert that the client configurations are identical to the originals, and that no host has state files left."""
    assert on_client_hosts(lab, CONFIG_CHECKSUMS) == before, done.output
    assert on_client_hosts(lab, LIST_STATE_FILES) == [""] * len(lab.record.beside)
    assert left_behind(lab) == []
    assert in_parallel(lambda host: lab.run(host, LIST_STATE_FILES).stdout, lab.hosts) == [""] * len(lab.hosts)


def test_two_of_three_etcd_hosts_lose_power_and_data(external: Lab) -> None:
    """Only the recovery restarts the API servers, and it verifies each with a write. A second run changes nothing."""
    lab, before, expected = external, on_client_hosts(external, CONFIG_CHECKSUMS), ["before"]
    create_service(lab, lab.record.masters[0], "before")
    leases, started = flannel.leases(lab, lab.hosts[0]), on_client_hosts(lab, FLANNEL_START_TIME)
    assert sorted(leases.values()) == sorted(host.address for host in lab.record.beside)
    writes = written(lab)
    lab.break_hosts(lost_hosts(lab), "destroyed")  # not `broken`: the Service would end up in its saved state
    planned = run(lab, "--plan")
    assert planned.exit == 0, planned.output
    page = planned.report.read_text(encoding="utf-8")
    for text in (
        "-FLANNEL_ETCD",
        f"systemctl restart {masters.API}",
        "systemctl restart flanneld.service",
        "master-1.example.com",
    ):
        assert text in page
    preconditions = run(lab, "--preconditions")
    assert preconditions.exit == 0, preconditions.output

    done = run(lab)
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost", says=["3 of 3 members"])
    assert "no reached master has that address" not in done.flat
    assert_cluster_complete(lab, writes)
    assert_restored(lab, done, before)
    assert_masters_serve(lab, list(lab.record.masters), expected, "after")
    flannel.wait_ready(lab, within=15)
    assert flannel.leases(lab, lab.hosts[0]) == leases
    assert not set(started) & set(on_client_hosts(lab, FLANNEL_START_TIME)), "every flanneld must have been restarted"
    for text in ("flannel-leases.json", "not-a-real-password"):
        assert (text in done.journal.read_text(encoding="utf-8")) == (text == "flannel-leases.json")

    recovered_state = lab.checksums()
    again = run(lab)
    assert_outcome(
        again, exit=0, outcome="healthy", verdict="healthy", says=["There is nothing to do. Nothing was changed."]
    )
    checked = run(lab, "checks/")
    assert checked.exit == 0, checked.output
    # The leading controller renews its lock in etcd, which advances the revision.
    assert [line for line in checksums.changes(recovered_state, lab.checksums()) if "etcd revision" not in line] == []


def test_two_etcd_hosts_are_declared_lost_and_return_later(external: Lab, tmp_path: Path) -> None:
    """The masters and flanneld list one member. When the others return, the original configurations are restored."""
    lab, lost, survivor = external, lost_hosts(external), survivor_of(external)
    before, expected = on_client_hosts(lab, CONFIG_CHECKSUMS), ["before"]
    create_service(lab, lab.record.masters[0], "before")
    inventory = declared_lost(lab, lost, tmp_path / "inventory.yaml")
    writes = written(lab)
    lab.break_hosts(lost, "dead")
    alone = run(lab, inventory=inventory)
    assert_outcome(alone, exit=0, outcome="recovered", verdict="lost", says=["1 of 3 members"])
    for host in lab.record.masters:
        assert configured_urls(lab, host) == [f"https://{survivor.name}:2379"]
    for host in lab.record.beside:
        assert "," not in endpoints(lab, host)
    assert_masters_serve(lab, list(lab.record.masters), expected, "alone")
    writes += written(lab, 20, [survivor.short])

    again = run(lab, inventory=inventory)  # the lost hosts are still down
    assert_outcome(again, exit=0, outcome="healthy", verdict="healthy", says=["1 of 3 members"])

    lab.boot(*lost, wipe=True)
    done = run(lab, "-n", "3", inventory=inventory, reports=tmp_path / "another machine")
    assert_outcome(done, exit=0, outcome="recovered", verdict="unfinished", says=["3 of 3 members"])
    assert_cluster_complete(lab, writes)
    assert_restored(lab, done, before)
    assert_masters_serve(lab, list(lab.record.masters), expected, "back")


@pytest.mark.parametrize("etcd", ["back", "dead"])
def test_unreachable_client_hosts_are_updated_when_they_return(external: Lab, tmp_path: Path, etcd: str) -> None:
    """They do not block the recovery. A later run restarts their clients, even if their files need no edit.

    With `back`, only SSH is down: the master keeps running and may cache objects that the survivor never had. With `dead`,
    the client-only hosts lose power along with the lost members.
    """
    lab, lost, survivor = external, lost_hosts(external), survivor_of(external)
    unreachable, reachable = [lab.host("master-1"), lab.host("node-0")], lab.host("master-0")
    before, expected = on_client_hosts(lab, CONFIG_CHECKSUMS), ["before"]
    create_service(lab, reachable, "before")
    inventory = declared_lost(lab, lost, tmp_path / "inventory.yaml") if etcd == "dead" else lab.inventory_path
    writes = written(lab)
    lab.break_hosts(lost, "dead" if etcd == "dead" else "destroyed")
    processes = in_parallel(lambda host: lab.run(host, FLANNEL_START_TIME + API_START_TIME).stdout, unreachable)
    if etcd == "dead":
        lab.power_off(*unreachable)
    else:
        no_ssh = "systemctl stop ssh.socket ssh; systemctl mask --runtime ssh"
        in_parallel(lambda host: lab.run(host, no_ssh, check=False), unreachable)
    done = run(lab, inventory=inventory)
    count = "1" if etcd == "dead" else "3"
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost", says=[
        f"{count} of 3 members",
        *(f"The client-only host {host.name} is unreachable" for host in unreachable),
        "Rerun this command when the host is back, to update its etcd endpoints.",
        "master-1, node-0 are back",
    ])  # fmt: skip
    assert_masters_serve(lab, [reachable], expected, "alone")
    waiting = run(lab, inventory=inventory)
    assert_outcome(waiting, exit=0, outcome="healthy", verdict="healthy", says=[f"{count} of 3 members", "are back"])

    if etcd == "dead":
        lab.boot(*unreachable)
    else:
        in_parallel(lambda host: lab.run(host, "systemctl unmask --runtime ssh && systemctl start ssh"), unreachable)
    assert len(configured_urls(lab, unreachable[0])) == 3
    back = run(lab, inventory=inventory)
    assert_outcome(back, exit=0, outcome="recovered", verdict="unfinished", says=[f"{count} of 3 members"])
    for host in unreachable:
        assert f"{host.name} is unreachable" not in back.flat
    now = in_parallel(lambda host: lab.run(host, FLANNEL_START_TIME + API_START_TIME).stdout, unreachable)
    for old, new in zip(processes, now, strict=True):
        assert not ({*old.split()} - {"0"}) & {*new.split()}, "flanneld and the API server must have been restarted"
    journal = back.journal.read_text(encoding="utf-8")
    assert f"systemctl restart {masters.API}" in journal
    assert "systemctl restart flanneld" in journal
    if etcd == "dead":
        assert configured_urls(lab, unreachable[0]) == [f"https://{survivor.name}:2379"]
        assert_masters_serve(lab, list(lab.record.masters), expected, "seen")
        lab.boot(*lost, wipe=True)
        back = run(lab, inventory=inventory)
        assert_outcome(back, exit=0, outcome="recovered", verdict="unfinished", says=["3 of 3 members"])
    assert_cluster_complete(lab, writes)
    assert_restored(lab, back, before)
    assert_masters_serve(lab, list(lab.record.masters), expected, "back")


def test_abort_before_the_forced_start_restores_client_hosts(external: Lab) -> None:
    lab, lost = external, lost_hosts(external)
    broken(lab, lost, "destroyed", reboot_survivor=True)
    before = lab.checksums()
    killed = sabotaged(lab, {"point": f"test_stop_survivor[{survivor_of(lab).name}] change 1", "how": "after"})
    assert killed.returncode == -9, killed.stdout
    edited = checksums.changes(before, lab.checksums())
    for host in lab.record.masters:
        assert [line for line in edited if line.startswith(f"{host.name}: {masters.CONFIG}")]
    for host in lab.record.beside:
        assert [line for line in edited if line.startswith(f"{host.name}: {flannel.CONF}")]
    # Kill the abort after it has edited a client-only master. Such a host has no recovery marker.
    killed = sabotaged(
        lab, {"point": "test_restore_client_host[master-1.example.com] change 1", "how": "after"}, "--abort"
    )
    assert killed.returncode == -9, killed.stdout
    done = assert_undone(lab, before, verdict="lost")
    assert "systemctl restart flanneld" not in done.journal.read_text(encoding="utf-8"), "flanneld needs no restart"


@pytest.mark.parametrize(
    "point",
    [
        "test_master_remaining_members[master-1.example.com] change 1",
        "test_flannel_remaining_members[node-0.example.com] change 2",
        "test_restart_api[master-1.example.com] change 1",
        "test_restart_flannel[node-0.example.com] change 1",
    ],
)
@pytest.mark.parametrize("how", ["before", "after"])
def test_resumed_run_finishes_every_client_host(external: Lab, tmp_path: Path, point: str, how: str) -> None:
    """The rerun performs every pending restart and restores every configuration, even from another control node."""
    lab, before = external, on_client_hosts(external, CONFIG_CHECKSUMS)
    leases = flannel.leases(lab, lab.hosts[0])
    writes = broken(lab, lost_hosts(lab), "destroyed")
    killed = sabotaged(lab, {"point": point, "how": how})
    assert killed.returncode == -9, killed.stdout
    done = run(lab, reports=tmp_path / "another machine" if how == "after" else None)
    assert done.exit == 0, done.output
    assert_cluster_complete(lab, writes)
    assert_restored(lab, done, before)
    masters.wait_ready(lab, within=15)
    flannel.wait_ready(lab, within=15)
    assert flannel.leases(lab, lab.hosts[0]) == leases
    for host in lab.record.masters:
        create_service(lab, host, f"after-{host.short}")


@pytest.mark.parametrize(
    ("short", "path", "text", "says"),
    [
        ("master-1", masters.CONFIG, "etcdClientInfo:\n  urls: [\n", f"{masters.CONFIG}, line 3: expected YAML"),
        ("node-0", flannel.CONF, '# mine\nFLANNEL_ETCD_ENDPOINTS="https://e\n', f"{flannel.CONF}, line 2: expected a closing"),
    ],
    ids=["master-config.yaml", "flanneld"],
)  # fmt: skip
def test_malformed_client_config_is_refused(external: Lab, short: str, path: str, text: str, says: str) -> None:
    lab, host = external, external.host(short)
    broken(lab, lost_hosts(lab), "destroyed")
    lab.run(host, f"cat > {path}", stdin=text)
    before = lab.checksums()
    done = run(lab)
    assert done.exit == 6, done.output
    assert says in done.flat
    assert host.name in done.output
    assert "Traceback" not in done.output
    assert checksums.changes(before, lab.checksums()) == []
