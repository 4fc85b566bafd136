"""Enable etcd's authentication in a lab, and judge a recovery that needs a login."""

import re
import secrets
import shlex
from pathlib import Path

from lab import Lab
from lab.parallel import in_parallel
from tests.rehearsal.helpers.hazards import LOST, edited
from tests.rehearsal.helpers.runbook_runs import Done, _in_base64, assert_outcome, left_behind, written

SURVIVOR = "etcd-0"
PASSWORD = f"it's: $a \\ {secrets.token_hex(8)}"
ROOT = f"root:{PASSWORD}"
BY_PASSWORD = "{user: root, password_env: ETCD_ROOT_PASSWORD}"
BY_CERTIFICATE = "{cert: /etc/etcd/admin.crt, key: /etc/etcd/admin.key}"
EXPORTED = {"ETCD_ROOT_PASSWORD": PASSWORD}


def enable_auth(lab: Lab) -> None:
    """Write 20 keys and enable authentication. The survivor's own certificate may write only below `alone/`."""
    written(lab, 20)
    own = lab.host(SURVIVOR).name
    users = [f"user add {shlex.quote(ROOT)}", "user add app:app-password", f"user add {own}:unused"]
    roles = ["role add root", "role add app", "role grant-permission app --prefix readwrite alone/"]
    grants = ["user grant-role root root", "user grant-role app app", f"user grant-role {own} app"]
    for arguments in (*users, *roles, *grants, "auth enable"):
        lab.etcdctl(SURVIVOR, arguments)


def etcdctl_v2(lab: Lab, host: str, arguments: str, *, check: bool = True) -> str:
    tls = "--ca-file /etc/etcd/ca.crt --cert-file /etc/etcd/peer.crt --key-file /etc/etcd/peer.key"
    line = f"ETCDCTL_API=2 etcdctl --endpoints {lab.host(host).client_url} --timeout 20s --total-timeout 20s {tls}"
    done = lab.run(host, f"{line} {arguments}", check=check)
    return done.stdout + done.stderr


def lose_quorum_with_tail(lab: Lab) -> None:
    """Leave the survivor with four uncommitted writes, two of which etcd will refuse, and empty the other hosts."""
    lab.etcdctl(SURVIVOR, "put alone/committed x")
    status = lab.etcdctl(SURVIVOR, "endpoint status").stdout.split(", ")
    if status[4] != "true":
        for host in LOST:
            lab.etcdctl(host, "--user", ROOT, "move-leader", status[1], check=False)
    in_parallel(lambda host: lab.run(host, "kill -STOP $(pidof etcd)"), LOST)
    keys = ("alone/1", "alone/2", "denied/1", "denied/2")
    in_parallel(lambda key: lab.etcdctl(SURVIVOR, "--command-timeout=2s", "put", key, "x", check=False), keys)
    lab.break_hosts(LOST, "destroyed")


def with_auth(lab: Lab, directory: Path, auth: str) -> Path:
    return edited(lab, directory / "auth.yaml", ("\netcd:\n", f"\netcd:\n  auth: {auth}\n"))


def assert_recovered(lab: Lab, done: Done, verdict: str, *, alone: tuple[str, ...] = ()) -> None:
    """Assert that every member has the 20 keys and those in `alone`, and still refuses its own certificate."""
    assert_outcome(done, exit=0, outcome="recovered", verdict=verdict)
    for host in lab.hosts:
        keys = lab.etcdctl(host, "--user", ROOT, "get", "", "--prefix", "--keys-only").stdout.split()
        assert (len(keys), [key for key in keys if not key.startswith("/")]) == (20 + len(alone), list(alone))
        assert "permission denied" in lab.etcdctl(host, "get /rehearsal/000001", check=False).stderr
    assert left_behind(lab) == []


def assert_no_secret(runs: list[Done], *more: bytes) -> None:
    """Assert that the password and bcrypt hashes are in no output and no record. Only a backup may contain hashes."""
    files = [path for done in runs for path in done.journal.parent.rglob("*") if path.is_file()]
    records = [path.read_bytes() for path in files if "backup" not in path.parts]
    token = PASSWORD.split()[-1].encode()
    for text in (*records, *(done.output.encode() for done in runs), *more):
        assert not any(form in text for form in (token, *_in_base64(token)))
        assert not re.search(rb"\$2[aby]\$\d\d\$", text)
