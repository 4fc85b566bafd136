"""Recover etcd on OpenShift masters, along with their configuration, API servers and controllers."""

from collections.abc import Callable, Sequence
from pathlib import Path

import pytest

from lab import Lab, checksums, masters
from lab.parallel import in_parallel
from lab.spec import Host
from tests.rehearsal.helpers.killed_runs import changes
from tests.rehearsal.helpers.openshift_masters import (
    LIST_STATE_FILES,
    assert_masters_serve,
    cached_services,
    config_checksums,
    configured_urls,
    create_service,
)
from tests.rehearsal.helpers.runbook_runs import (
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
TICKET = "# ticket 4711: reviewed"


@pytest.fixture
def colocated(labs: Labs) -> Lab:
    lab = labs(topology="colocated")
    masters.wait_ready(lab)
    return lab


def lost_hosts(lab: Lab) -> list[str]:
    short = [host.short for host in lab.hosts]
    return sorted(chance("lost masters", len(short)).sample(short, 2))


@pytest.mark.bump_revision(True)
def test_two_of_three_masters_lose_power_and_data(colocated: Lab) -> None:
    """One lost master also sets `etcd-servers`, which takes precedence over etcdClientInfo."""
    lab, explicit = colocated, colocated.host(lost_hosts(colocated)[0])
    servers = ",".join(f"https://{host.address}:2379" for host in lab.hosts)
    masters.edit_config(
        lab, explicit, f"c['kubernetesMasterConfig']['apiServerArguments']['etcd-servers'] = ['{servers}']"
    )
    before, expected = config_checksums(lab), ["before"]
    create_service(lab, lab.hosts[0], "before")
    store_addon_config(lab, "calico-config", lab.hosts)
    store_addon_config(lab, "nuage-master-config", lab.hosts[:2])
    for address in (lab.hosts[0].address, "10.99.0.1"):
        add_master_lease(lab, address)
    writes = written(lab)
    lab.break_hosts(lost_hosts(lab), "destroyed")  # not `broken`: its saved state would carry the edit into other tests
    planned = run(lab, "--plan")
    assert planned.exit == 0, planned.output
    for text in (f"-    - {servers}", f"systemctl restart {masters.API}", f"systemctl restart {masters.CONTROLLERS}"):
        assert text in planned.report.read_text(encoding="utf-8")
    done = run(lab)
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost", says=[
        "3 of 3 members", "The revision was bumped",
        f"Nuage (ConfigMap kube-system/nuage-master-config). It does not list the member on {lab.hosts[2].name}",
        "An API server at 10.99.0.1 has a lease in etcd, but no reached master has that address",
    ])  # fmt: skip
    assert "Calico" not in done.output
    assert f"An API server at {lab.hosts[0].address}" not in done.flat
    assert_cluster_complete(lab, writes)
    assert left_behind(lab) == []
    assert config_checksums(lab) == before
    assert_masters_serve(lab, list(lab.hosts), expected, "after")
    assert in_parallel(lambda host: lab.run(host, LIST_STATE_FILES).stdout, lab.hosts) == ["", "", ""]
    journal = done.journal.read_text(encoding="utf-8")
    assert "not-a-real-password" in lab.run(explicit, "cat /etc/origin/master/master-config.yaml").stdout
    assert "not-a-real-password" not in journal

    checked = run(lab, "checks/")
    assert checked.exit == 0, checked.output


def test_masters_with_short_host_names_recover(colocated: Lab) -> None:
    """`hostname` prints master-0, but the API certificate is for master-0.example.com: the installer uses `hostname -f`."""
    lab, lost = colocated, lost_hosts(colocated)
    for host in lab.hosts:
        lab.run(host, f"hostname {host.short} && echo {host.short} > /etc/hostname")
    writes = written(lab)
    lab.break_hosts(lost, "destroyed")
    done = run(lab)
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost", says=["3 of 3 members"])
    assert_cluster_complete(lab, writes)
    assert left_behind(lab) == []


def test_master_with_a_certificate_for_another_name_is_restarted_by_a_later_run(colocated: Lab) -> None:
    """oc could not verify its API server. That does not keep etcd down."""
    lab, lost = colocated, lost_hosts(colocated)
    writes = broken(lab, lost, "destroyed")
    lab.run(
        lab.hosts[0],
        "cd /etc/origin/master && cp master.server.* /root/ && "
        "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=other.example.com -days 9 "
        "-keyout master.server.key -out master.server.crt 2>/dev/null",
    )
    assert_outcome(run(lab), exit=1, outcome="failed", verdict="lost", says=[
        f"Left undone on {lab.hosts[0].short}", "is for other.example.com",
        f"none of this host's names ({lab.hosts[0].name}, {lab.hosts[0].address}",
    ])  # fmt: skip
    assert_cluster_complete(lab, writes)
    lab.run(lab.hosts[0], "cp /root/master.server.* /etc/origin/master/")
    done = run(lab)
    assert_outcome(done, exit=0, outcome="recovered", verdict="unfinished")
    assert f"test_restart_api[{lab.hosts[0].name}]" in {change.step for change in changes(done)}


def add_master_lease(lab: Lab, address: str) -> None:
    """Store the lease that an API server at this address would keep in etcd."""
    client = lab.client(lab.hosts[0])
    client.put(f"/kubernetes.io/masterleases/{address}".encode(), b"k8s", client.grant(600))
    client.close()


def store_addon_config(lab: Lab, name: str, hosts: Sequence[Host]) -> None:
    """Store a ConfigMap that lists these members as an API server would: protobuf, with binary data around the URLs."""
    urls = ",".join(f"https://{host.name}:2379" for host in hosts)
    client = lab.client(lab.hosts[0])
    value = b"k8s\x00\n\x02v1\x12\tConfigMap\xff\x22" + urls.encode() + b"\x1a\x00\xfe"
    client.put(f"/kubernetes.io/configmaps/kube-system/{name}".encode(), value)
    client.close()


def test_two_masters_are_declared_lost_and_return_later(colocated: Lab, tmp_path: Path) -> None:
    """The survivor's API server works with one endpoint. When the others return, the original configuration is restored."""
    lab, lost = colocated, lost_hosts(colocated)
    before, expected = config_checksums(lab), ["before"]
    survivor = next(host for host in lab.hosts if host.short not in lost)
    create_service(lab, survivor, "before")
    inventory = declared_lost(lab, lost, tmp_path / "inventory.yaml")
    writes = broken(lab, lost, "dead")
    alone = run(lab, inventory=inventory)
    unreachable = [f"The master {lab.host(one).name} is unreachable" for one in lost]
    assert_outcome(alone, exit=0, outcome="recovered", verdict="lost", says=["1 of 3 members", *unreachable])
    assert configured_urls(lab, survivor) == [f"https://{survivor.name}:2379"]
    assert_masters_serve(lab, [survivor], expected, "alone")
    writes += written(lab, 20, [survivor.short])

    again = run(lab, inventory=inventory)  # the lost hosts are still down
    assert_outcome(again, exit=0, outcome="healthy", verdict="healthy", says=["1 of 3 members"])

    lab.run(survivor, f"echo '{TICKET}' >> {masters.CONFIG}")  # an edit made outside Requorum
    lab.boot(*lost, wipe=True)
    done = run(lab, "-n", "3", inventory=inventory)
    assert_outcome(done, exit=0, outcome="recovered", verdict="unfinished", says=["3 of 3 members"])
    assert_cluster_complete(lab, writes)
    assert lab.run(survivor, f"tail -n 1 {masters.CONFIG}").stdout == f"{TICKET}\n"
    lab.run(survivor, f"sed -i '$d' {masters.CONFIG}")
    assert config_checksums(lab) == before
    assert_masters_serve(lab, list(lab.hosts), expected, "back")
    assert in_parallel(lambda host: lab.run(host, LIST_STATE_FILES).stdout, lab.hosts) == ["", "", ""]


def test_abort_before_the_forced_start_restores_the_masters(colocated: Lab) -> None:
    lab, lost = colocated, lost_hosts(colocated)
    survivor = next(host.name for host in lab.hosts if host.short not in lost)
    broken(lab, lost, "destroyed", reboot_survivor=True)
    before = lab.checksums()
    killed = sabotaged(lab, {"point": f"test_stop_survivor[{survivor}] change 1", "how": "after"})
    assert killed.returncode == -9, killed.stdout
    assert [line for line in checksums.changes(before, lab.checksums()) if "master-config.yaml" in line]
    # Kill the abort between the records of the two pending restarts. The next abort must not treat either as performed.
    killed = sabotaged(lab, {"point": f"test_restore_configuration[{survivor}] change 3", "how": "after"}, "--abort")
    assert killed.returncode == -9, killed.stdout
    assert lab.run(survivor, LIST_STATE_FILES).stdout.split() == [
        "master-config.yaml",
        "recovery.json",
        "restart-master-controllers",
    ]
    assert_undone(lab, before, verdict="lost")


@pytest.mark.parametrize(
    "point",
    [
        "test_master_remaining_members[{last}] change 1",
        "test_restart_api[{last}] change 1",
        "test_master_all_members[{last}] change 1",
        "test_restart_api_again[{last}] change 1",
        "test_restart_controllers_again[{last}] change 1",
    ],
)
@pytest.mark.parametrize("how", ["before", "after"])
def test_resumed_run_finishes_every_master(colocated: Lab, point: str, how: str) -> None:
    """The rerun performs every pending restart and restores every master's configuration."""
    lab, lost = colocated, lost_hosts(colocated)
    writes = broken(lab, lost, "destroyed")
    before = config_checksums(lab)
    killed = sabotaged(lab, {"point": point.format(last=lab.hosts[-1].name), "how": how})
    assert killed.returncode == -9, killed.stdout
    done = run(lab)
    assert done.exit == 0, done.output
    assert_cluster_complete(lab, writes)
    assert config_checksums(lab) == before
    assert left_behind(lab) == []
    assert in_parallel(lambda host: lab.run(host, LIST_STATE_FILES).stdout, lab.hosts) == ["", "", ""]
    masters.wait_ready(lab, within=15)
    for host in lab.hosts:
        create_service(lab, host, f"after-{host.short}")


def rewind_revision(lab: Lab) -> None:
    """Set etcd's revision back by 200 while the API servers keep running. No object changes."""

    def on_all_hosts(command: str) -> None:
        in_parallel(lambda one: lab.run(one, command), lab.hosts)

    on_all_hosts(f"systemctl stop {masters.CONTROLLERS} etcd && cp -a /var/lib/etcd /var/lib/etcd-then")
    on_all_hosts("systemctl start --no-block etcd")
    lab.wait_healthy()
    client = lab.client(lab.hosts[0])
    for _ in range(200):
        client.put(b"/kubernetes.io/services/specs/default/passing", b'{"metadata": {"name": "passing"}}')
    client.close()
    lab.etcdctl(lab.hosts[0], "del /kubernetes.io/services/specs/default/passing")
    on_all_hosts("systemctl stop etcd && rm -rf /var/lib/etcd && mv /var/lib/etcd-then /var/lib/etcd")
    on_all_hosts(f"systemctl start --no-block etcd {masters.CONTROLLERS}")
    lab.wait_healthy()
    masters.wait_ready(lab)


def test_stale_watch_cache_is_detected_by_a_watch(colocated: Lab) -> None:
    """Each API server's list matches etcd, but it delivers no events for new writes. Only a watch reveals that."""
    lab, lost, expected = colocated, lost_hosts(colocated), ["before"]
    create_service(lab, lab.hosts[0], "before")
    writes = written(lab)
    lab.break_hosts(lost, "destroyed")
    point = f"test_restart_controllers_again[{lab.hosts[-1].name}] change 1"
    killed = sabotaged(lab, {"point": point, "how": "before"})
    assert killed.returncode == -9, killed.stdout
    rewind_revision(lab)
    assert [cached_services(lab, host) for host in lab.hosts] == [expected] * 3
    done = run(lab)
    assert_outcome(done, exit=1, outcome="failed", verdict="unfinished", says=[
        f"as ADDED in a watch through the API of {lab.hosts[0].name}, within 5 s; found no event",
        "the watch cache is stale", f"Run on that master: systemctl restart {masters.API}",
    ])  # fmt: skip
    assert f"FAILED   66  {lab.hosts[0].name}" in done.output
    for host in lab.hosts:
        lab.run(host, f"systemctl restart {masters.API}")
    masters.wait_ready(lab)
    again = run(lab)
    assert_outcome(again, exit=0, outcome="recovered", verdict="unfinished", says=["3 of 3 members"])
    assert_cluster_complete(lab, writes)
    assert left_behind(lab) == []
    assert_masters_serve(lab, list(lab.hosts), expected, "after")


@pytest.mark.parametrize(
    ("unit", "first", "again"), [(masters.API, 48, 66), (masters.CONTROLLERS, 49, 67)], ids=["api", "controllers"]
)
def test_master_that_fails_to_restart_does_not_block_etcd(colocated: Lab, unit: str, first: int, again: int) -> None:
    """One master's API server or controllers no longer start.

    Both restart steps report it, and the restart stays pending until the fault is fixed. The component is not restarted on
    the other masters.
    """
    lab, lost, faulty = colocated, lost_hosts(colocated), colocated.hosts[0]
    before, expected, drop_in = config_checksums(lab), ["before"], f"/etc/systemd/system/{unit}.d/test.conf"
    create_service(lab, faulty, "before")
    writes = written(lab)
    lab.break_hosts(lost, "destroyed")
    lab.run(
        faulty,
        f"mkdir -p $(dirname {drop_in}) && printf '[Service]\\nExecStartPre=/bin/false\\n' > {drop_in} && "
        "systemctl daemon-reload",
    )
    done = run(lab)
    assert_outcome(done, exit=1, outcome="failed", verdict="lost", says=[f"systemctl restart {unit}"])
    assert [host for host in lab.hosts if f"FAILED   {first}  {host.name}" in done.output] == [*lab.hosts]
    assert f"ok       51  {lab.host(lost[0]).name}" in done.output
    assert f"FAILED   {again}  {faulty.name}" in done.output
    assert_cluster_complete(lab, writes)
    assert (
        f"restart-{unit.removeprefix('origin-').removesuffix('.service')}" in lab.run(faulty, LIST_STATE_FILES).stdout
    )

    lab.run(faulty, f"rm {drop_in} && systemctl daemon-reload")
    fixed = run(lab)
    assert_outcome(fixed, exit=0, outcome="recovered", verdict="unfinished", says=["3 of 3 members"])
    assert config_checksums(lab) == before
    assert_masters_serve(lab, list(lab.hosts), expected, "after")
    assert in_parallel(lambda host: lab.run(host, LIST_STATE_FILES).stdout, lab.hosts) == ["", "", ""]


def test_malformed_master_config_is_refused(colocated: Lab) -> None:
    lab, lost = colocated, lost_hosts(colocated)
    broken(lab, lost, "destroyed")
    lab.run(lab.hosts[0], f"printf 'etcdClientInfo:\\n  urls: [\\n' > {masters.CONFIG}")
    before = lab.checksums()
    done = run(lab)
    assert done.exit == 6, done.output
    assert f"{masters.CONFIG}, line 3: expected YAML" in done.flat
    assert lab.hosts[0].name in done.output
    assert "Traceback" not in done.output
    assert checksums.changes(before, lab.checksums()) == []
