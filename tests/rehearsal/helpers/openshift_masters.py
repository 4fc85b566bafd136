"""Read and judge the fake OpenShift masters of a lab."""

import json
from collections.abc import Iterable

from lab import Lab, masters
from lab.spec import Host


def list_state_files(lab: Lab, hosts: Iterable[Host]) -> list[str]:
    """Return what a recovery keeps on these hosts, as `host: file`. The record of a bump stays, so it is left out."""
    files = []
    for host in hosts:
        names = lab.run(host, "ls -I restored.json /var/lib/requorum 2>/dev/null || true").stdout.split()
        files += [f"{host.short}: {name}" for name in names]
    return files


def config_checksums(lab: Lab) -> dict[str, str]:
    return {host.short: lab.run(host, f"sha256sum {masters.CONFIG}; stat -c '%U %a' {masters.CONFIG}").stdout
            for host in lab.hosts if lab.is_on(host)}  # fmt: skip


def create_service(lab: Lab, host: Host, name: str) -> None:
    """Create a Service through this master's own API server. The write must be acknowledged."""
    metadata = {"name": name, "namespace": "default"}
    body = json.dumps({"kind": "Service", "apiVersion": "v1", "metadata": metadata, "spec": {"clusterIP": "None"}})
    lab.run(host, masters.oc(host, "create -f -"), stdin=body)


def cached_services(lab: Lab, host: Host) -> list[str]:
    """Return the Services of the namespace `default` from this API server's watch cache."""
    path = "/api/v1/namespaces/default/services?resourceVersion=0"
    items = json.loads(lab.run(host, masters.oc(host, f"get --raw '{path}'")).stdout)["items"]
    return sorted(item["metadata"]["name"] for item in items)


def stored_services(lab: Lab) -> list[str]:
    """Return the Services of the namespace `default` from etcd, with a linearizable read."""
    prefix, member = "/kubernetes.io/services/specs/default/", next(host for host in lab.hosts if lab.is_on(host))
    keys = lab.etcdctl(member, f"get {prefix} --prefix --keys-only").stdout.split()
    return sorted(key.removeprefix(prefix) for key in keys)


def configured_urls(lab: Lab, host: Host) -> list[str]:
    found = lab.run(host, f"sed -n '/^  urls:/,/^etcdStorage/p' {masters.CONFIG} | grep -o 'https://[^ ]*'").stdout
    return found.split()


def assert_masters_serve(lab: Lab, hosts: list[Host], expected: list[str], tag: str) -> None:
    """Assert that each master is ready and can write, and that its cache and etcd have every acknowledged Service.

    The Services that this creates are appended to `expected`.
    """
    masters.wait_ready(lab, hosts, within=15)
    new = [f"{tag}-{host.short}" for host in hosts]
    for host in hosts:
        create_service(lab, host, f"{tag}-{host.short}")
    expected += new
    assert stored_services(lab) == sorted(expected)
    for host in hosts:
        assert cached_services(lab, host) == sorted(expected)
