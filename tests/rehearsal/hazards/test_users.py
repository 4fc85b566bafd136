"""Clusters with etcd authentication enabled."""

import shlex
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest

from lab import Lab, client, pki
from lab.parallel import in_parallel
from requorum.hosts.recovery.survivor_comparison import not_compared_note
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers import witnesses
from tests.rehearsal.helpers.hazards import LOST, edited, put, refused
from tests.rehearsal.helpers.logins import (
    BY_CERTIFICATE,
    BY_PASSWORD,
    EXPORTED,
    PASSWORD,
    ROOT,
    SURVIVOR,
    assert_no_secret,
    assert_recovered,
    enable_auth,
    etcdctl_v2,
    lose_quorum_with_tail,
    with_auth,
)
from tests.rehearsal.helpers.runbook_runs import assert_outcome, left_behind, run


def enable_v2_auth(lab: Lab) -> None:
    revoke = f"--username {shlex.quote(ROOT)} role revoke guest --path '/*' --readwrite"
    for arguments in ("set /old/key kept", f"user add {shlex.quote(ROOT)}", "auth enable", revoke):
        etcdctl_v2(lab, SURVIVOR, arguments)


@contextmanager
def command_lines() -> Iterator[set[bytes]]:
    """Sample the command lines of all processes, which include those of the lab's hosts."""
    seen, stop = set[bytes](), threading.Event()

    def sample() -> None:
        while not stop.wait(0.03):
            for path in Path("/proc").glob("[0-9]*/cmdline"):
                with suppress(OSError):
                    seen.add(path.read_bytes())

    thread = threading.Thread(target=sample)
    thread.start()
    try:
        yield seen
    finally:
        stop.set()
        thread.join()


def test_stopped_members_are_started_without_credentials(past3: Lab, tmp_path: Path) -> None:
    root = ("--user", f"{client.ROOT.user}:{client.ROOT.password}")
    for host in past3.hosts:  # Otherwise Requorum could log in with a member's certificate.
        past3.etcdctl(SURVIVOR, *root, "user", "delete", host.name)
    witnesses.witness_of(past3).start_again()
    inventory = edited(past3, tmp_path / "no-login.yaml", ("  auth:", "  # auth:"))
    before = past3.etcdctl(SURVIVOR, *root, "member", "list").stdout
    past3.break_hosts(LOST, "stopped")
    done = run(past3, inventory=inventory)
    assert_outcome(done, exit=0, outcome="recovered", verdict="restartable")
    assert "verify_without_login" in done.passed_steps
    for host in past3.hosts:
        past3.etcdctl(host, *root, "put", "after", "x")
        assert past3.etcdctl(host, *root, "member", "list").stdout == before
    assert left_behind(past3) == []


def test_lost_quorum_with_a_password(labs: Labs, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """With uncommitted writes, v2 authentication, sudo and workers. A wrong password is tried first."""
    lab = labs(user="ops", v2=True)
    enable_v2_auth(lab)
    enable_auth(lab)
    lose_quorum_with_tail(lab)
    monkeypatch.setenv("ETCD_ROOT_PASSWORD", f"{PASSWORD}x")
    inventory = with_auth(lab, tmp_path, BY_PASSWORD)
    with command_lines() as seen:
        refusal = refused(lab, "lost", ["auth-refused"], inventory=inventory)
        done = run(lab, "-n", "3", f"--alluredir={tmp_path}/allure", inventory=inventory, beside=EXPORTED)
    logs = [lab.run(host, "journalctl -o cat --all").stdout.encode() for host in lab.hosts]
    assert_recovered(lab, done, "lost", alone=("alone/1", "alone/2", "alone/committed"))
    assert "denied/1" in done.output
    assert not_compared_note("") not in done.flat
    assert etcdctl_v2(lab, "etcd-2", f"--username {shlex.quote(ROOT)} get /old/key") == "kept\n"
    assert "Insufficient credentials" in etcdctl_v2(lab, "etcd-2", "get /old/key", check=False)
    assert any(b"--dial-timeout=5s" in line for line in seen)
    assert all(b"etcd_login" in log for log in logs)
    allure = [path.read_bytes() for path in (tmp_path / "allure").iterdir()]
    assert allure
    assert_no_secret([refusal, done], *seen, *logs, *allure)


def test_lost_quorum_with_a_client_certificate(labs: Labs, tmp_path: Path) -> None:
    lab = labs(user="ops", v2=True)
    enable_v2_auth(lab)
    enable_auth(lab)
    pki.make_certificate(lab.secrets / "ca", tmp_path / "admin", 9001, "root", "", "clientAuth")

    def install(host: str) -> None:
        for name in ("admin.crt", "admin.key"):
            put(lab, host, f"/etc/etcd/{name}", (tmp_path / name).read_text(encoding="ascii"), mode="0600")

    lose_quorum_with_tail(lab)
    in_parallel(install, (SURVIVOR, "etcd-1"))
    inventory = with_auth(lab, tmp_path, BY_CERTIFICATE)
    plan = run(lab, "--plan", inventory=inventory)
    assert_outcome(plan, exit=0, outcome="plan", verdict="lost")
    assert "/etc/etcd/admin.crt" in plan.flat  # etcd-2 lacks it, and would be left out.
    install("etcd-2")
    done = run(lab, inventory=inventory)
    assert_recovered(lab, done, "lost", alone=("alone/1", "alone/2", "alone/committed"))
    assert not_compared_note("") not in done.flat


def test_degraded_with_a_password_file(labs: Labs, tmp_path: Path) -> None:
    """etcd 3.5.30 needs a login even for its status, and a learner accepts none."""
    lab = labs(etcd="3.5.30")
    enable_auth(lab)
    lab.break_hosts(["etcd-2"], "destroyed")
    inventory, file = with_auth(lab, tmp_path, "{password_file: password}"), tmp_path / "password"
    file.write_text(f"{PASSWORD}x\n", encoding="utf-8")
    runs = [refused(lab, "unproven", ["auth-refused"], inventory=inventory)]
    file.write_text(f"{PASSWORD}\n", encoding="utf-8")
    runs.append(run(lab, inventory=inventory))
    assert_recovered(lab, runs[-1], "degraded")
    runs.append(run(lab, "checks/", inventory=inventory))
    assert_outcome(runs[-1], exit=0, outcome="checks", verdict="healthy")
    assert_no_secret(runs)
