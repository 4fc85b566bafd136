"""The witness objects to the harm that release 0.7.0 does to a cluster with a past, and not to today's code."""

import subprocess
import sys
from base64 import b64encode
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from datetime import timedelta
from functools import partial
from pathlib import Path

import pytest

from lab import Lab, wait, writer
from lab.parallel import in_parallel
from lab.past import history, other_etcd
from lab.witness import WitnessError, lease, watch
from tests.rehearsal.helpers import witnesses
from tests.rehearsal.helpers.hazards import LOST, edited, put, reissue_certificates
from tests.rehearsal.helpers.runbook_runs import HANGS, PROJECT, assert_cluster_complete, environment, run
from tests.releases import check_out

HARMFUL = "c4f00eea"
START = "setsid /opt/etcd/start.sh > /dev/null 2>&1 &"
STOP = "kill -- -$(cat /run/etcd.pid)"
MOVE_TO_SCRIPT = r"""set -e
systemctl disable --now etcd
rm /lib/systemd/system/etcd.service && systemctl daemon-reload
mkdir -p /data /opt/etcd && mv /var/lib/etcd /data/main
sed -nE 's/^ETCD_([A-Z_]+)=/--\L\1=/p' /etc/etcd/etcd.conf | sed -E ':a; s/^([^=]*)_/\1-/; ta' |
    sed 's,/var/lib/etcd/,/data/main,' > /opt/etcd/flags
rm /etc/etcd/etcd.conf
"""
ADD_ITSELF = """if [ ! -d /data/main/member/wal ]; then
  etcdctl --endpoints {endpoint} --cacert /etc/etcd/ca.crt --cert /etc/etcd/peer.crt --key /etc/etcd/peer.key \\
    member add {name} --peer-urls {url}
fi
"""


@pytest.fixture(params=["0.7.0", "today"])
def checkout(request: pytest.FixtureRequest, tmp_path: Path) -> Path:
    return PROJECT if request.param == "today" else check_out(HARMFUL, tmp_path)


@contextmanager
def objecting_to_the_release(checkout: Path, pattern: str) -> Iterator[None]:
    if checkout == PROJECT:
        yield
        return
    with pytest.raises(WitnessError, match=pattern) as raised:
        yield
    print(raised.value)


def test_a_renewal_that_drops_the_chain(past3: Lab, checkout: Path) -> None:
    for host in past3.hosts:
        reissue_certificates(past3, host.short, ends=timedelta(days=10))
    with objecting_to_the_release(checkout, "etcd-0 served the witness before the run, and no longer does"):
        done = run(past3, "--renew-certificates", checkout=checkout)
        assert "Renew expiring certificates" in done.flat, done.output
        assert done.exit == 0, done.output


def run_by_script(lab: Lab, directory: Path, prologue: str, *, hides_flags: bool) -> Path:
    """Replace each member's unit with a start script, and return an inventory that has its commands."""

    def convert(host) -> None:
        lab.run(host, MOVE_TO_SCRIPT)
        flags = (
            "$(cat /opt/etcd/flags)" if hides_flags else " ".join(lab.run(host, "cat /opt/etcd/flags").stdout.split())
        )
        lines = ["#!/bin/bash", "echo $$ > /run/etcd.pid", prologue, f"exec /usr/bin/etcd {flags}", ""]
        put(lab, host.short, "/opt/etcd/start.sh", "\n".join(lines), mode="0755")
        lab.run(host, f"touch /opt/etcd/join.sh; {START}")

    in_parallel(convert, lab.hosts)
    lab.wait_healthy()
    commands = f"  start_command: '{START}'\n  stop_command: '{STOP}'\n"
    return edited(lab, directory / "scripts.yaml", ("  unit: etcd.service\n", commands))


def test_a_trial_start_beside_a_crashing_etcd(past3: Lab, checkout: Path, tmp_path: Path) -> None:
    """Both etcds have lost their data on two hosts. The other runs as root too, and appears first."""
    inventory = run_by_script(past3, tmp_path, "sleep 3  # for the network", hides_flags=True)
    in_parallel(lambda host: past3.run(host, f"systemctl stop {other_etcd.UNIT}"), past3.hosts)
    for host in LOST:
        past3.run(host, "kill -KILL -- -$(cat /run/etcd.pid); rm -r /data/main /backup/* /var/lib/requorum; true")
        past3.run(
            host,
            f"sed -i '/^User=/d; /^ExecStart/s/$/ --initial-cluster-state=existing/' /etc/systemd/system/{other_etcd.UNIT}",
        )
        past3.run(
            host, f"rm -r {other_etcd.DATA_DIR}/member; systemctl daemon-reload; systemctl start {other_etcd.UNIT}"
        )
    wait.until(lambda: not past3.healthy("etcd-0"), "quorum is lost", 30)
    with objecting_to_the_release(checkout, "the other etcd was touched"):
        done = run(past3, inventory=inventory, checkout=checkout)
        for _ in range(3):
            if checkout != PROJECT and done.exit == 6:  # Now and then, the release's survey catches the other etcd.
                done = run(past3, inventory=inventory, checkout=checkout)
        print(done.output)
        assert done.exit == 0, done.output
        assert_cluster_complete(past3, [])


def test_a_start_script_that_adds_a_voter(past3: Lab, checkout: Path, tmp_path: Path) -> None:
    """The cluster was recovered without two hosts. They come back empty, while it serves."""
    inventory = run_by_script(past3, tmp_path, ". /opt/etcd/join.sh", hides_flags=False)
    if checkout != PROJECT:  # The release refuses to work beside a running etcd.
        in_parallel(lambda host: past3.run(host, f"systemctl disable --now {other_etcd.UNIT}"), past3.hosts)
    survivor = past3.hosts[0]
    for host in map(past3.host, LOST):
        script = ADD_ITSELF.format(endpoint=survivor.client_url, name=host.etcd_name, url=host.peer_url)
        past3.run(host, "cat > /opt/etcd/join.sh", stdin=script)
    past3.power_off(*LOST)
    alone = run(past3, *(f"--lost={past3.host(host).name}" for host in LOST), inventory=inventory, checkout=checkout)
    assert alone.exit == 0, alone.output
    past3.boot(*LOST)
    in_parallel(lambda host: past3.run(host, "rm -r /data/main/*"), LOST)
    with objecting_to_the_release(checkout, "writes stopped for"):
        done = run(past3, inventory=inventory, checkout=checkout)
        print(done.output)
        assert done.exit in (0, 6), done.output


def back_up(lab: Lab, checkout: Path, *options: str) -> None:
    words = [sys.executable, "-m", "requorum", "backup", "-i", str(lab.inventory_path), *options]
    output = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True}
    done = witnesses.watch(
        lab, words, partial(subprocess.run, words, cwd=checkout, env=environment(), timeout=HANGS, **output)
    )
    print(done.stdout)
    assert "SAVED" in done.stdout


def test_pruning_after_an_older_snapshot_was_restored(labs: Callable[..., Lab], checkout: Path) -> None:
    lab = labs(members=1, release="trixie", past=True)
    [host] = lab.hosts
    witness = witnesses.witness_of(lab)
    lab.etcdctl(host, "snapshot save /root/older.db")
    with closing(lab.client(host)) as client:
        for number in range(40):
            writer.write_numbered(client, f"{history.PREFIX}winter/", number)
    witness.start_again()
    back_up(lab, checkout, "--keep", "1")
    assert len(list(lab.record.backups.glob("*/manifest.json"))) == 1, "an ordinary backup removes the older one"

    identity = f"--name {host.etcd_name} --initial-advertise-peer-urls {host.peer_url}"
    cluster = f"--initial-cluster {host.etcd_name}={host.peer_url} --initial-cluster-token etcd-cluster-1"
    lab.run(
        host,
        "set -e; systemctl stop etcd; cd /var/lib/etcd; rm -r member\n"
        f"etcdutl snapshot restore /root/older.db --data-dir new {identity} {cluster} --bump-revision 1000000 --mark-compacted\n"
        "mv new/member . && chown -R etcd: member && systemctl start etcd",
    )
    witness.start_again()
    with objecting_to_the_release(checkout, r"is gone, and \d+ of its keys exist nowhere else"):
        back_up(lab, checkout, "--keep", "1")


def test_a_lease_that_ends_during_a_run(past3: Lab) -> None:
    def revoke() -> int:
        with closing(past3.client(past3.hosts[0])) as client:
            [held] = client.call("/kv/range", key=b64encode(lease.KEY.encode()).decode())["kvs"]
            client.call("/kv/lease/revoke", ID=held["lease"])
        return 0

    with pytest.raises(WitnessError, match="lease has expired"):
        watch(witnesses.witness_of(past3), ["recover"], revoke)
