"""Verify that the fake flanneld behaves like the real one, including its failures. It runs against a real etcd."""

from collections.abc import Callable

import pytest

from lab import Lab, flannel, wait
from lab.shell import Completed
from lab.spec import Host

Labs = Callable[..., Lab]
SUBNET_FILE = "/run/flannel/subnet.env"
NO_CONFIG = "failed to retrieve network config"
LOG = f"journalctl -u {flannel.UNIT} -o cat --no-pager"


@pytest.fixture
def flannel3(labs: Labs) -> Lab:
    lab = labs(flannel=True)
    flannel.wait_ready(lab)
    return lab


def unit_properties(lab: Lab, host: Host, *properties: str) -> list[str]:
    return lab.run(host, f"systemctl show {flannel.UNIT} --value -p {','.join(properties)}").stdout.split()


def lease_of(lab: Lab, host: Host) -> str:
    """Return a host's subnet as its lease key spells it, read from the file that flanneld writes for Docker."""
    subnet = lab.run(host, f"sed -n 's/^FLANNEL_SUBNET=//p' {SUBNET_FILE}").stdout.strip()
    return subnet.replace(".1/24", ".0-24")


def run_flanneld(lab: Lab, host: Host, flags: str) -> Completed:
    """Run a second flanneld with other flags, until it exits or is killed after 5 s."""
    return lab.run(host, f"timeout 5 flanneld-start -subnet-file=/tmp/subnet.env {flags}", check=False)


def test_leases_a_subnet_and_reuses_it_after_restart(flannel3: Lab) -> None:
    """The hosts use three file formats and both spellings of the variables. A lease has a TTL and outlives the process."""
    lab = flannel3
    leases = flannel.leases(lab, lab.hosts[0])
    assert leases == {lease_of(lab, host): host.address for host in lab.hosts}
    assert len(leases) == 3
    node = flannel.v2(lab, lab.hosts[1], "", f"{flannel.PREFIX}/subnets/{next(iter(leases))}")["node"]
    assert 86000 < node["ttl"] <= 86400
    for host in lab.hosts:
        assert unit_properties(lab, host, "Type", "ActiveState") == ["notify", "active"]
        lab.run(host, f"systemctl restart {flannel.UNIT}")
    assert flannel.leases(lab, lab.hosts[2]) == leases
    assert {lease_of(lab, host): host.address for host in lab.hosts} == leases


def test_is_not_ready_without_network_config(flannel3: Lab) -> None:
    lab, host = flannel3, flannel3.hosts[0]
    flannel.v2(lab, host, "-X DELETE", f"{flannel.PREFIX}/config")
    lab.run(host, f"systemctl restart --no-block {flannel.UNIT}")
    wait.until(lambda: "Key not found" in lab.run(host, LOG).stdout, "flanneld logs the missing network", 20)
    assert unit_properties(lab, host, "ActiveState") == ["activating"]
    waiting = unit_properties(lab, host, "MainPID")
    flannel.write_network(lab)
    flannel.wait_ready(lab, [host], within=20)
    assert unit_properties(lab, host, "MainPID") == waiting


def test_replaces_a_deleted_lease_without_a_restart(flannel3: Lab) -> None:
    lab, host = flannel3, flannel3.hosts[0]
    running = unit_properties(lab, host, "MainPID")
    flannel.v2(lab, host, "-X DELETE", f"{flannel.PREFIX}/subnets/{lease_of(lab, host)}")
    wait.until(lambda: flannel.leases(lab, host).get(lease_of(lab, host)) == host.address, "it has a lease again", 20)
    assert "Lease has been revoked" in lab.run(host, LOG).stdout
    assert unit_properties(lab, host, "MainPID") == running


def test_tries_endpoints_in_order_and_needs_certificates(flannel3: Lab) -> None:
    lab, (host, other, _) = flannel3, flannel3.hosts
    tls = "--etcd-cafile=/etc/origin/node/flannel.etcd-ca.crt"
    client = "/etc/origin/node/flannel.etcd-client"
    client_tls = f"{tls} --etcd-certfile {client}.crt -etcd-keyfile {client}.key"
    prefix = f"-etcd-prefix={flannel.PREFIX} -iface={host.address}"
    closed = f"https://{host.address}:1"
    fallback = run_flanneld(lab, host, f"{prefix} {client_tls} -etcd-endpoints={closed},{other.client_url}")
    assert fallback.returncode == 124, fallback.stderr
    assert "Lease acquired" in fallback.stderr
    no_endpoint = run_flanneld(lab, host, f"{prefix} {client_tls} -etcd-endpoints={closed}")
    no_certificate = run_flanneld(lab, host, f"{prefix} {tls} -etcd-endpoints={other.client_url}")
    for retrying in (no_endpoint, no_certificate):
        assert retrying.returncode == 124, retrying.stderr
        assert retrying.stderr.count(NO_CONFIG) > 1
    no_ca = run_flanneld(lab, host, f"{prefix} -etcd-endpoints={other.client_url}")
    assert NO_CONFIG in no_ca.stderr
    assert "certificate" in no_ca.stderr
    missing_ca_file = run_flanneld(lab, host, f"{prefix} --etcd-cafile=/nowhere -etcd-endpoints={other.client_url}")
    assert missing_ca_file.returncode == 1
    assert "no such file or directory" in missing_ca_file.stderr.lower()
    unknown_flag = run_flanneld(lab, host, "-nonsense")
    assert unknown_flag.returncode == 2
    assert "flag provided but not defined: -nonsense" in unknown_flag.stderr


def test_survives_quorum_loss_and_renews_its_lease(flannel3: Lab) -> None:
    """Without quorum, a running flanneld keeps running and a new one cannot start. With quorum, the lease is renewed."""
    lab, (host, second, third) = flannel3, flannel3.hosts
    lab.run(host, f"sed -i 's/--iface/--subnet-lease-renew-margin=1440 --iface/' {flannel.CONF}")  # renew every second
    lab.run(host, f"systemctl restart {flannel.UNIT}")
    for one in (second, third):
        lab.run(one, "systemctl stop etcd")
    wait.until(lambda: "Error renewing lease" in lab.run(host, LOG).stdout, "flanneld cannot renew its lease", 30)
    assert unit_properties(lab, host, "ActiveState") == ["active"]
    lab.run(third, f"systemctl restart --no-block {flannel.UNIT}")
    wait.until(lambda: NO_CONFIG in lab.run(third, LOG).stdout, "flanneld cannot read its network", 60)
    assert unit_properties(lab, third, "ActiveState") == ["activating"]
    for one in (second, third):
        lab.run(one, "systemctl start etcd")
    flannel.wait_ready(lab)
    key = f"{flannel.PREFIX}/subnets/{lease_of(lab, host)}"
    before = flannel.v2(lab, host, "", key)["node"]["modifiedIndex"]
    wait.until(lambda: flannel.v2(lab, host, "", key)["node"]["modifiedIndex"] > before, "the lease is renewed", 80)
