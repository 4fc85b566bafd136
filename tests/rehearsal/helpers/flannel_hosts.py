"""Read and judge Flannel on a lab's hosts."""

from collections.abc import Iterable

from lab import Lab, flannel
from lab.spec import Host

FLANNEL_START_TIME = f"systemctl show {flannel.UNIT} -p ExecMainStartTimestampMonotonic --value"


def flannel_checksums(lab: Lab) -> dict[str, str]:
    """Return the checksum, owner and mode of each running host's flanneld configuration."""
    script = f"sha256sum {flannel.CONF}; stat -c '%U %a' {flannel.CONF}"
    return {host.short: lab.run(host, script).stdout for host in lab.hosts if lab.is_on(host)}


def endpoints(lab: Lab, host: Host) -> str:
    """Return the line of the configuration that lists the etcd endpoints."""
    return lab.run(host, f"grep -E '^FLANNEL_ETCD(_ENDPOINTS)?=' {flannel.CONF}").stdout.strip()


def running_endpoints(lab: Lab, host: Host) -> str:
    """Return the endpoints argument of the running flanneld."""
    script = f"tr '\\0' '\\n' < /proc/$(systemctl show {flannel.UNIT} -p MainPID --value)/cmdline | grep endpoints"
    return lab.run(host, script).stdout.strip()


def assert_flannel_serves(lab: Lab, hosts: Iterable[Host], before: dict[str, str], members: Iterable[Host]) -> None:
    """Assert that flanneld is ready and uses the endpoints of `members`, and that every lease exists, including its own."""
    hosts, members = list(hosts), list(members)
    flannel.wait_ready(lab, hosts, within=15)
    for host in hosts:
        assert flannel.leases(lab, host) == before
        argument = running_endpoints(lab, host)
        urls = argument.partition("=")[2].split(",")
        assert len(urls) == len(members), argument
        assert all(any(one.name in url or one.address in url for url in urls) for one in members), argument
        subnet = lab.run(host, "sed -n 's/^FLANNEL_SUBNET=//p' /run/flannel/subnet.env").stdout
        lease = subnet.replace(".1/24\n", ".0-24")
        assert before[lease] == host.address
