"""Measure and defragment a full database, with fakes of etcdctl and the kubelet."""

from contextlib import nullcontext
from pathlib import Path
from types import SimpleNamespace
from typing import NoReturn, cast

import pytest

from requorum.hosts.procedures.quota import facts as usage
from requorum.hosts.procedures.quota.operations import defragment
from requorum.remote import Remote, RemoteError
from requorum.run.change import ChangeFailedError
from requorum.run.performance.turns import Turn
from tests.unit.builders import healthy
from tests.unit.hosts.runtimes.kubeadm_hosts import as_pod
from tests.unit.kubeadm_manifest import MANIFEST
from tests.unit.local_shell import LocalShell, stand_in

IMPATIENT = MANIFEST.replace("failureThreshold: 8", "failureThreshold: 2\n      periodSeconds: 2")


def restarts_during(directory: Path, manifest: str, defrag: str) -> int:
    """Defragment kubeadm's pod with a fake etcdctl that runs `defrag`, and count the kubelet's restarts."""
    log = directory / "restarts"
    log.touch()
    stand_in(directory, "etcdctl", f'case "$*" in *defrag) {defrag};; *compaction*) ;; *) exit 99;; esac')
    stand_in(directory, "systemctl", 'case $1 in try-restart) echo >> "$log";; reset-failed) ;; *) exit 99;; esac')
    [change] = defragment(as_pod(healthy(0), manifest), Turn("etcd-0"))
    assert change.do(LocalShell(directory, variables={"log": str(log), "etcdctl_path": f"{directory}/etcdctl"}))
    return len(log.read_text())


def test_liveness_probe_is_reset_until_the_defragmentation_ends(tmp_path: Path) -> None:
    slow = 'until [ $(wc -l < "$log") -ge 2 ]; do [ $SECONDS -lt 20 ] || exit 1; sleep 0.1; done'
    assert restarts_during(tmp_path, IMPATIENT, slow) >= 2


def test_short_defragmentation_leaves_the_kubelet_alone(tmp_path: Path) -> None:
    assert restarts_during(tmp_path, MANIFEST, "true") == 0


def test_failed_defragmentation_is_reported(tmp_path: Path) -> None:
    with pytest.raises(ChangeFailedError, match="no space left"):
        restarts_during(tmp_path, MANIFEST, "echo no space left >&2; exit 1")


def test_initial_delay_gives_a_running_pod_no_more_time() -> None:
    delayed = MANIFEST.replace("failureThreshold: 8", "failureThreshold: 8\n      initialDelaySeconds: 600")
    assert "every 52 s" in defragment(as_pod(healthy(0), delayed), Turn("etcd-0"))[0].describe()


def test_database_is_fetched_if_the_member_refuses_to_list_its_keys(monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*_: object, **__: object) -> NoReturn:
        raise RemoteError("m0", expected="exit 0", found="mvcc: database space exceeded", advice="")

    fake_store = SimpleNamespace(sizes=lambda: iter([(b"/app/a", 1_000_000)]))
    monkeypatch.setattr(usage, "fetched_store", lambda *_: nullcontext(fake_store))
    assert usage.measure_usage(cast("Remote", SimpleNamespace(fetch=refuse)), healthy(0)).size >= 1_000_000
