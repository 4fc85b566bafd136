"""Flannel on lab hosts: its files as installations leave them, and helpers to query it.

Source: OpenShift 3.11, roles/flannel and roles/flannel_register. flanneld is a fake: see lab/standins.
"""

import json
import os
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from lab import pki, standins, wait
from lab.docker import File, Link
from lab.hosts import LabHosts
from lab.parallel import in_parallel
from lab.spec import Host
from lab.state import Record

CONF = "/etc/sysconfig/flanneld"
UNIT = "flanneld.service"
PREFIX = "/openshift.com/network"
NETWORK = {"Network": "10.1.0.0/16", "SubnetLen": 24, "Backend": {"Type": "vxlan"}}

_DIRECTORY = "etc/origin/node"
_OPTIONS = (
    f"--iface={{address}} --etcd-cafile=/{_DIRECTORY}/flannel.etcd-ca.crt "
    f"--etcd-keyfile=/{_DIRECTORY}/flannel.etcd-client.key --etcd-certfile=/{_DIRECTORY}/flannel.etcd-client.crt"
)

_UNIT = """\
[Unit]
Description=Stand-in for flanneld
After=network.target
After=network-online.target
Wants=network-online.target
After=etcd.service
Before=docker.service

[Service]
Type=notify
EnvironmentFile=/etc/sysconfig/flanneld
ExecStart=/usr/bin/flanneld-start $FLANNEL_OPTIONS
# Write Docker's start options. The real package has a script for this.
ExecStartPost=/bin/sed -n "s/^FLANNEL_SUBNET=/DOCKER_NETWORK_OPTIONS=--bip=/w /run/flannel/docker" /run/flannel/subnet.env
{post}Restart=on-failure

[Install]
WantedBy=multi-user.target
RequiredBy=docker.service
"""

_REQUIRED = """\
# On each boot, RequiredBy=docker.service takes effect only once flanneld is ready. With the real unit it applies from
# the start, so if etcd runs in Docker and all hosts boot at once, they deadlock.
ExecStartPost=/bin/systemctl --runtime add-requires docker.service flanneld.service
# Docker is ordered after flanneld, so at boot it starts only once flanneld's first start has timed out.
TimeoutStartSec=10s
RestartSec=5s
"""

_FORMATS = (
    # The package's format: quoted, with comments.
    """\
# Where Flannel finds etcd
FLANNEL_ETCD_ENDPOINTS="{urls}"   

# Where its configuration lies in etcd
FLANNEL_ETCD_PREFIX="{prefix}"

# What else is to be passed on
FLANNEL_OPTIONS="{options}"
""",  # noqa: W291 (the trailing blanks are deliberate)
    # The installer's format: unquoted.
    "FLANNEL_ETCD_ENDPOINTS={urls}\nFLANNEL_ETCD_PREFIX={prefix}\nFLANNEL_OPTIONS={options}\n\n",
    # The format of older releases, here with IP addresses and no final newline.
    "; rack 3\nFLANNEL_ETCD='{urls}'\nFLANNEL_ETCD_KEY={prefix}\nFLANNEL_OPTIONS=\"{options}\"",
)


def conf(hosts: tuple[Host, ...], host: Host) -> str:
    """Return a host's /etc/sysconfig/flanneld. Successive hosts get different formats."""
    variant = host.index % len(_FORMATS)
    urls = ",".join(member.client_url if variant == 2 else f"https://{member.name}:2379" for member in hosts)
    return _FORMATS[variant].format(urls=urls, prefix=PREFIX, options=_OPTIONS.format(address=host.address))


def make_certificates(secrets: Path, hosts: tuple[Host, ...]) -> None:
    """Create Flannel's etcd client certificate for each host."""
    for host in hosts:
        names = f"IP:{host.address},DNS:{host.name}"
        pki.make_certificate(
            secrets / "ca", secrets / host.short / "flannel", 200 + host.index, host.name, names, "clientAuth"
        )


def files(record: Record, host: Host, secrets: Path) -> Iterable[File | Link]:
    """Yield all Flannel files of a host."""
    own = secrets / host.short
    yield File(CONF.lstrip("/"), conf(record.hosts, host), 0o644)
    for name, source in (
        ("flannel.etcd-ca.crt", pki.root_of(secrets / "ca")),
        ("flannel.etcd-client.crt", own / "flannel.crt"),
        ("flannel.etcd-client.key", own / "flannel.key"),
    ):
        yield File(f"{_DIRECTORY}/{name}", source.read_bytes(), 0o600)
    yield File("usr/bin/flanneld", standins.text("flanneld.py"), 0o755)
    yield File("usr/bin/flanneld-start", standins.text("flanneld-start"), 0o755)
    post = _REQUIRED if record.spec.topology == "container" else ""
    yield File(f"etc/systemd/system/{UNIT}", _UNIT.format(post=post), 0o644)
    yield Link(f"etc/systemd/system/multi-user.target.wants/{UNIT}", f"/etc/systemd/system/{UNIT}")


def v2(lab: LabHosts, host: Host, words: str, key: str) -> Any:
    """Request a key from etcd's v2 API on a host. `words` are curl options, such as `-X PUT -d value=1`."""
    tls = "--cacert /etc/etcd/ca.crt --cert /etc/etcd/peer.crt --key /etc/etcd/peer.key"
    return json.loads(lab.run(host, f"curl -sS --max-time 5 {tls} {words} '{host.client_url}/v2/keys{key}'").stdout)


def write_network(lab: LabHosts) -> None:
    """Write the network configuration that Flannel reads at startup."""
    v2(lab, lab.hosts[0], f"-X PUT --data-urlencode 'value={json.dumps(NETWORK)}'", f"{PREFIX}/config")


def leases(lab: LabHosts, host: Host) -> dict[str, str]:
    """Return the address of the lease holder for each subnet, by a quorum read through the member on `host`."""
    nodes = v2(lab, host, "", f"{PREFIX}/subnets?quorum=true").get("node", {}).get("nodes", [])
    return {os.path.basename(lease["key"]): json.loads(lease["value"])["PublicIP"] for lease in nodes}


def wait_ready(lab: LabHosts, hosts: Iterable[Host] | None = None, within: float = 60) -> None:
    """Wait up to `within` seconds until flanneld has its lease on every host, or on `hosts`."""

    def wait_for_host(host: Host) -> None:
        shown = f"systemctl show {UNIT} -p ActiveState --value"
        wait.until(lambda: lab.run(host, shown).stdout == "active\n", f"flanneld on {host.name} is active", within)

    in_parallel(wait_for_host, list(lab.record.with_flannel if hosts is None else hosts))


def begin(lab: LabHosts) -> None:
    """Write the network configuration and have flanneld lease a subnet on every host."""
    write_network(lab)
    in_parallel(lambda host: lab.run(host, f"systemctl restart --no-block {UNIT}"), lab.record.with_flannel)
    wait_ready(lab)
