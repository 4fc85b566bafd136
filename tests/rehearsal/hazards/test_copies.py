"""A member's data on two hosts or on the wrong host, and an etcd that is not a member."""

from lab import Lab, wait
from tests.rehearsal.helpers.hazards import (
    assert_never_forced,
    empty,
    healthy_with_writes,
    put,
    recovers,
    refused,
    start,
    stop,
)
from tests.rehearsal.helpers.runbook_runs import assert_cluster_complete, run, written


def _archive_data(lab: Lab, host: str) -> str:
    """Return a stopped member's data as a base64-encoded archive."""
    return lab.run(host, f"tar -C {lab.record.spec.data_dir} -Szc member | base64").stdout


def _replace_data(lab: Lab, host: str, data: str) -> None:
    """Replace a host's data with the contents of an archive."""
    at = lab.record.spec.data_dir
    lab.run(host, f"rm -rf {at}/member && base64 -d | tar -C {at} -Szx && chown -R etcd: {at}/member", stdin=data)


def test_old_copy_of_a_member_on_another_host_is_discarded(lab3: Lab) -> None:
    """An old backup of etcd-0 was restored on etcd-1. Taking it for the member would lose 100 writes."""
    healthy_with_writes(lab3)
    stop(lab3, lab3.hosts)
    old = _archive_data(lab3, "etcd-0")
    start(lab3, lab3.hosts)
    lab3.wait_healthy()
    writes = written(lab3, 100)
    stop(lab3, lab3.hosts)
    empty(lab3, ["etcd-2"])
    _replace_data(lab3, "etcd-1", old)
    says = ["etcd-1.example.com has the data of the member of etcd-0.example.com", "The survivor has every write"]
    recovers(lab3, writes, says)


def test_member_running_on_two_hosts_loses_no_write(lab3: Lab) -> None:
    writes = healthy_with_writes(lab3)
    stop(lab3, lab3.hosts)
    _replace_data(lab3, "etcd-2", _archive_data(lab3, "etcd-0"))
    start(lab3, lab3.hosts)
    wait.until(lambda: lab3.run("etcd-2", "pgrep -x etcd", check=False).returncode == 0, "etcd-2 runs", 30)
    done = run(lab3)
    assert "etcd-2.example.com has the data of the member of etcd-0.example.com" in done.flat, done.output
    if "[cloned-member]" in done.flat:  # The two take each other's connections, so either may be serving.
        done = run(lab3, "--survivor", "etcd-1.example.com")
    assert done.exit == 0, done.output
    if "etcd crashes on its data" not in done.flat:  # It does if the copy has acknowledged entries in its name.
        assert_never_forced(done)
    assert_cluster_complete(lab3, writes)


def test_swapped_data_of_two_hosts_is_replaced(lab3: Lab) -> None:
    writes = healthy_with_writes(lab3)
    stop(lab3, lab3.hosts)
    one, other = _archive_data(lab3, "etcd-1"), _archive_data(lab3, "etcd-2")
    _replace_data(lab3, "etcd-1", other)
    _replace_data(lab3, "etcd-2", one)
    says = ["etcd-1.example.com has the data of the member of etcd-2.example.com", "The survivor has every write"]
    assert "ETCD_LISTEN_PEER_URLS" not in recovers(lab3, writes, says).output


def test_unrelated_etcd_next_to_a_member_is_refused(lab3: Lab) -> None:
    """A developer's etcd runs on other ports. The advice must not be to copy its settings into the member's."""
    healthy_with_writes(lab3)
    urls = "http://127.0.0.1:12379", "http://127.0.0.1:12380"
    script = (
        "#!/bin/sh\nexec /usr/bin/etcd --name dev --data-dir /var/tmp/dev.etcd "
        f"--listen-client-urls {urls[0]} --advertise-client-urls {urls[0]} --listen-peer-urls {urls[1]} "
        f"--initial-advertise-peer-urls {urls[1]} --initial-cluster dev={urls[1]}\n"
    )
    put(lab3, "etcd-0", "/usr/local/bin/dev-etcd", script, mode="0755")
    lab3.run("etcd-0", "systemd-run --unit=dev-etcd /usr/local/bin/dev-etcd")
    empty(lab3, ["etcd-1", "etcd-2"])
    done = refused(lab3, "unproven", ["[second-etcd-process]", "(data directory /var/tmp/dev.etcd)"])
    assert "settings-overridden" not in done.flat
