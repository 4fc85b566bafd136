"""Shared by the hazard rehearsals: assertions on the outcome of a run, and ways to damage hosts.

Each test in `hazards/test_*.py` builds a state that looks like an ordinary loss of quorum, or hides one.
"""

import re
import shlex
from collections.abc import Callable, Iterable, Sequence
from datetime import UTC, datetime, timedelta
from ipaddress import ip_address
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, load_pem_private_key

from lab import Lab, checksums, machine, network, pki, shell, wait
from lab.parallel import in_parallel
from lab.spec import Host
from lab.writer import Write
from requorum.audit.journal.file import Journal
from requorum.audit.journal.records import Planned
from tests.rehearsal.helpers.journals import step_name
from tests.rehearsal.helpers.runbook_runs import (
    Done,
    assert_cluster_complete,
    assert_outcome,
    left_behind,
    run,
    state,
    written,
)

LOST = ["etcd-1", "etcd-2"]
"""The hosts that are lost in a three-member cluster. etcd-0 survives."""

LATER = 100
"""The number of keys that `stale_member_running` writes after it has stopped etcd-4."""

FAILED_STEP = re.compile(
    r"^The \w+ failed on .+\n  expected: .+\n(?:.*\n)*?  found: .+\n(?:.*\n)*?"
    r"  changed: .+\n(?: {12}.+\n)*  next: .*(?:\n {12}.+)*",
    re.MULTILINE,
)
"""The failure block of a step, from its heading to the end of its advice."""

BEFORE_ANY_STEP = re.compile(
    r"^cause     The survey of .+\n(?:.*\n)*? +Expected: (?:.*\n)*? +Found: (?:.*\n)*?next {6}.+(?:\n {10}.+)*",
    re.MULTILINE,
)
"""The cause and the advice at the end of the screen, when the survey itself failed."""


def refused(
    lab: Lab,
    verdict: str,
    problems: Iterable[str],
    *,
    inventory: Path | None = None,
    by_itself: Sequence[str] = (),
    of_all: bool = False,
) -> Done:
    """Run the runbook and assert that it refuses and changes no file, process or member.

    Args:
        verdict: empty if the survey itself fails.
        problems: problem codes that the run must record.
        by_itself: prefixes of the entries (see lab/checksums.py) that change on their own and are not compared.
        of_all: the problem concerns every host, so the refusal need not name one.
    """
    before = lab.checksums()
    done = run(lab, inventory=inventory, is_watched=False)
    changes = checksums.changes(before, lab.checksums())
    assert [line for line in changes if not any(f".com: {name}" in line for name in by_itself)] == []
    assert_outcome(done, exit=6, outcome="refused", verdict=verdict, problems=problems)
    assert done.summary["changes_made"] == 0
    assert_says_where_and_what_next(lab, done, of_all=of_all)
    return done


def assert_says_where_and_what_next(lab: Lab, done: Done, *, of_all: bool = False) -> None:
    """Assert that each failure shows what was expected and found, a host (unless `of_all`), and what to do next."""
    reasons = FAILED_STEP.findall(done.output) or BEFORE_ANY_STEP.findall(done.output)
    assert reasons, done.output
    for reason in reasons:
        # The pointer to `explain` does not count as advice.
        assert re.search(r"^ *next:? +(?!For details, run `)\S", reason, re.MULTILINE), f"no advice is given:\n{reason}"
        assert of_all or any(host.name in reason for host in lab.machines), f"no host is named:\n{reason}"


def recovers(lab: Lab, writes: Iterable[Write], problems: Iterable[str] = (), *, inventory: Path | None = None) -> Done:
    """Assert that a run recovers from lost quorum, with every member back and no write lost."""
    done = run(lab, inventory=inventory)
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost", problems=problems)
    assert_cluster_complete(lab, writes)
    assert left_behind(lab) == []
    return done


def leaves_out(
    lab: Lab,
    writes: Iterable[Write],
    hosts: Sequence[str],
    problems: Iterable[str] = (),
    *,
    verdict: str = "lost",
    inventory: Path | None = None,
) -> Done:
    """Assert that a run ends the outage without these hosts, and fences them."""
    done, members = run(lab, inventory=inventory), [host for host in lab.hosts if host.short not in hosts]
    assert_outcome(done, exit=0, outcome="recovered", verdict=verdict, problems=problems)
    assert done.summary["missing"] == [lab.host(host).name for host in hosts]
    assert_cluster_complete(lab, writes, members)
    for host in hosts:
        assert lab.run(host, "systemctl start etcd; pidof etcd", check=False).stdout == ""
    return done


def joins_later(lab: Lab, writes: Iterable[Write], *, inventory: Path | None = None) -> None:
    """Assert that a run adds the hosts that an earlier one has left out."""
    assert_outcome(run(lab, inventory=inventory), exit=0, outcome="recovered", verdict="unfinished")
    assert_cluster_complete(lab, writes)
    assert left_behind(lab) == []


def restarts(lab: Lab, writes: Iterable[Write], problems: Iterable[str] = (), *, inventory: Path | None = None) -> Done:
    """Assert that a run restores the quorum without a forced start, with every member back and no write lost."""
    done = run(lab, inventory=inventory)
    assert_outcome(done, exit=0, outcome="recovered", verdict="restartable", problems=problems)
    assert_never_forced(done)
    assert_cluster_complete(lab, writes)
    assert left_behind(lab) == []
    return done


def plans_start(lab: Lab, problems: Iterable[str] = (), *, inventory: Path | None = None) -> Done:
    """Assert that the plan starts stopped members and forces nothing."""
    done = run(lab, "--plan", inventory=inventory)
    assert_outcome(done, exit=0, outcome="plan", verdict="restartable", problems=problems)
    assert_never_forced(done)
    return done


def healthy(lab: Lab, problems: Iterable[str] = (), *, inventory: Path | None = None) -> Done:
    """Assert that a run finds the cluster healthy, records these problem codes and changes nothing."""
    before = lab.checksums()
    done = run(lab, inventory=inventory, is_watched=False)
    assert checksums.changes(before, lab.checksums()) == []
    assert_outcome(done, exit=0, outcome="healthy", verdict="healthy", problems=problems)
    return done


def assert_never_forced(done: Done) -> None:
    """Assert that the run used the existing quorum and did not force a new cluster."""
    planned = [entry.record for entry in Journal(done.journal).entries() if isinstance(entry.record, Planned)]
    steps = {step_name(step.step) for record in planned for step in record.steps}
    assert steps, done.output
    assert "force_new_cluster" not in steps


def with_saved_writes(lab: Lab, name: str, then: Callable[[], None]) -> list[Write]:
    """Write 200 acknowledged keys, call `then`, and save the result as the state `name`. Return the writes."""

    def make() -> list[Write]:
        writes = written(lab)
        then()
        return writes

    return state(lab, f"hazard-{name}", make)


def healthy_with_writes(lab: Lab) -> list[Write]:
    """Bring up a healthy cluster with 200 keys, and return the writes."""
    return with_saved_writes(lab, "whole", lambda: None)


def edited(lab: Lab, to: Path, *changes: tuple[str, str]) -> Path:
    """Write a copy of the lab's inventory to `to` with each (old, new) replacement applied, and return that path."""
    text = lab.inventory_path.read_text(encoding="utf-8")
    for old, new in changes:
        assert old in text, text
        text = text.replace(old, new)
    to.write_text(text, encoding="utf-8")
    return to


def inventory_with_survivor(lab: Lab, to: Path, survivor: str, more: str = "") -> Path:
    """Write a copy of the lab's inventory that sets the survivor and adds the lines in `more`. Return its path."""
    return edited(lab, to, ("  survivor: auto\n", f"  survivor: {lab.host(survivor).name}\n{more}"))


def line_of(lab: Lab, host: str) -> str:
    """Return the host's line in the lab's inventory."""
    where = lab.host(host)
    return f"{where.name}: {{address: {where.address}}}"


def stop(lab: Lab, hosts: Sequence[str | Host]) -> None:
    """Stop etcd on these hosts in parallel, and reset systemd's failure count.

    A leader whose peers have lost power does not exit on SIGTERM, so it is killed after a timeout.
    """
    script = "timeout 20 systemctl stop etcd || systemctl kill -s KILL etcd; systemctl stop etcd"
    in_parallel(lambda host: lab.run(host, f"{script}; systemctl reset-failed etcd || true"), hosts)


def start(lab: Lab, hosts: Sequence[str | Host]) -> None:
    """Start etcd on these hosts in parallel, without waiting for it."""
    in_parallel(lambda host: lab.run(host, "systemctl reset-failed etcd; systemctl start --no-block etcd"), hosts)


def empty(lab: Lab, hosts: Sequence[str | Host]) -> None:
    """Stop etcd on these hosts and destroy its data."""
    stop(lab, hosts)
    data = lab.record.spec.data_dir
    in_parallel(lambda host: lab.run(host, f"find {data} -mindepth 1 -delete"), hosts)


def bootstrap_cluster(lab: Lab, hosts: Sequence[str | Host]) -> None:
    """Stop etcd everywhere, then empty these hosts and let them bootstrap a new cluster with the old IDs."""
    stop(lab, lab.hosts)
    empty(lab, hosts)
    start(lab, hosts)
    lab.wait_healthy([lab.host(one) for one in hosts])


def stale_member_running(lab: Lab) -> list[Write]:
    """Leave etcd-0 stopped with the newest data, etcd-4 running with older data, and the other three emptied.

    Return every write. The last `LATER` of them are the ones that etcd-4 lacks.
    """

    def make() -> list[Write]:
        writes = written(lab)
        stop(lab, ["etcd-4"])
        writes += written(lab, LATER, [f"etcd-{n}" for n in range(4)])
        stop(lab, ["etcd-0"])
        empty(lab, ["etcd-1", "etcd-2", "etcd-3"])
        start(lab, ["etcd-4"])
        lab.wait_peers_listen([lab.host("etcd-4")])
        return writes

    return state(lab, "hazard-stale-runs", make)


def write_conf(lab: Lab, host: str | Host, variable: str, value: str) -> None:
    """Change a variable that is already set in a host's etcd.conf."""
    path = "/etc/etcd/etcd.conf"
    lab.run(host, f"grep -q '^{variable}=' {path} && sed -i 's|^{variable}=.*|{variable}={value}|' {path}")


def wait_state(lab: Lab, host: str, wanted: str, within: float = 30) -> None:
    """Wait until the ActiveState of etcd's unit is `wanted`."""
    show = "systemctl show --property=ActiveState --value etcd"
    wait.until(lambda: lab.run(host, show).stdout.strip() == wanted, f"etcd on {host} is {wanted}", within)


def put(lab: Lab, host: str, path: str, text: str, *, owner: str = "root:root", mode: str = "0644") -> None:
    """Write a file on a host."""
    at = shlex.quote(path)
    script = f'mkdir -p "$(dirname {at})" && cat > {at} && chown {owner} {at} && chmod {mode} {at}'
    lab.run(host, script, stdin=text)


def put_other_etcd(lab: Lab, hosts: Iterable[str], version: str = "3.5.16") -> None:
    """Put a fake etcd of another version first in each host's PATH, with an etcdctl, as a package would.

    The fake reports its version and fails to start.
    """
    script = f'#!/bin/sh\n[ "$1" = --version ] && exec echo "etcd Version: {version}"\necho panic: another etcd >&2; exit 1\n'
    ctl = "for at in /usr/bin/etcdctl /var/lib/openshift-images/etcd/usr/bin/etcdctl; do [ ! -x $at ] || break; done"
    for host in hosts:
        put(lab, host, "/usr/local/bin/etcd", script, mode="0755")
        lab.run(host, f"{ctl}; ln -sf $at /usr/local/bin/etcdctl")
        assert lab.run(host, "type -P etcd").stdout == "/usr/local/bin/etcd\n"


def take_port(lab: Lab, host: str, port: int) -> None:
    """Make another process listen on a port, even if etcd's old connections are still in TIME_WAIT there."""
    listen = f"push @kept, IO::Socket::INET->new(Listen => 5, LocalPort => {port}, ReuseAddr => 1); sleep"
    lab.run(host, f"systemd-run --unit=other perl -MIO::Socket::INET -e '{listen}'")
    wait.until(lambda: machine.listens(lab.record, lab.host(host), port), "the other process listens", 10)


def firewall(lab: Lab, host: str, verdict: str = "drop", *, port: int = 2380, both_ways: bool = False) -> None:
    """Block incoming traffic to a port in the host's network namespace. With `both_ways`, block all peer traffic."""
    rules = f"iifname != lo tcp dport {port} {verdict}"
    chains = [f"chain in {{ type filter hook input priority 0; {rules}; }}"]
    if both_ways:
        ports = f"tcp sport 2380 {verdict}; tcp dport 2380 {verdict}"
        chains = [
            f"chain {hook} {{ type filter hook {hook} priority 0; {side} lo accept; {ports}; }}"
            for hook, side in (("input", "iifname"), ("output", "oifname"))
        ]
    _filter(lab, host, chains)


def remove_firewall(lab: Lab, host: str) -> None:
    """Remove the rules that `firewall` has added."""
    shell.run(["ip", "netns", "exec", network.namespace(lab.record, lab.host(host)), "nft", "delete table inet hazard"])


def _filter(lab: Lab, host: str, chains: Iterable[str]) -> None:
    table = f"table inet hazard {{ {'; '.join(chains)}; }}"
    shell.run(["ip", "netns", "exec", network.namespace(lab.record, lab.host(host)), "nft", table])


def reissue_certificates(
    lab: Lab,
    host: str,
    kinds: Sequence[str] = ("server", "peer"),
    *,
    begins: timedelta = timedelta(days=-400),
    ends: timedelta = timedelta(days=400),
    names: str | None = None,
    ca: Path | None = None,
) -> None:
    """Reissue a host's certificates for their existing keys.

    Args:
        kinds: any of "server", "peer" and "ca".
        begins: the start of the validity period, relative to now.
        ends: its end, relative to now.
        names: a DNS name to use instead of the host's address.
        ca: the directory of another CA to sign with.
    """
    signer_dir = ca or lab.secrets / "ca"
    signer = x509.load_pem_x509_certificate((signer_dir / "ca.crt").read_bytes())
    key = load_pem_private_key((signer_dir / "ca.key").read_bytes(), None)
    address = x509.IPAddress(ip_address(lab.host(host).address))
    now = datetime.now(UTC)
    for kind in kinds:
        folder = signer_dir if kind == "ca" else lab.secrets / lab.host(host).short
        old = x509.load_pem_x509_certificate((folder / f"{kind}.crt").read_bytes())
        builder = x509.CertificateBuilder(signer.subject, old.subject, old.public_key(), x509.random_serial_number())
        builder = builder.not_valid_before(now + begins).not_valid_after(now + ends)
        if kind == "ca":
            for one in old.extensions:
                builder = builder.add_extension(one.value, one.critical)
        else:
            alternative = [address] if names is None else [x509.DNSName(names)]
            builder = builder.add_extension(x509.SubjectAlternativeName(alternative), critical=False)
            # Python's default TLS context is strict, so the lab's client rejects a certificate without this identifier.
            issuer_key = x509.AuthorityKeyIdentifier.from_issuer_public_key(signer.public_key())  # type: ignore[arg-type]
            builder = builder.add_extension(issuer_key, critical=False)
        text = builder.sign(key, SHA256()).public_bytes(Encoding.PEM).decode()  # type: ignore[arg-type]
        if kind != "ca":
            text += pki.chain_of(signer_dir).decode()
        put(lab, host, f"/etc/etcd/{kind}.crt", text, owner="etcd:etcd", mode="0600")


def change_a_value(lab: Lab, host: str) -> None:
    """Alter a value in this host's database and restart etcd. bbolt does not notice the change, but hashkv does."""
    stop(lab, [host])
    lab.run(host, f"sed -i 's/value 7 /value 8 /g' {lab.record.spec.data_dir}/member/snap/db")
    start(lab, [host])
    lab.wait_healthy()


def remove_member(lab: Lab, host: str) -> None:
    """Remove a host's member from the cluster, through the first other host, which must be running."""
    where = lab.host(host)
    peer = next(other for other in lab.hosts if other != where)
    listed = lab.etcdctl(peer, "member list").stdout.splitlines()
    (own,) = (line.partition(",")[0] for line in listed if where.peer_url in line)
    # For a few seconds after a start, etcd refuses with "unhealthy cluster".
    removed = lambda: lab.etcdctl(peer, "member", "remove", own, check=False).returncode == 0  # noqa: E731
    wait.until(removed, f"{where.name} is removed", 30)


def leave(lab: Lab, host: str) -> None:
    """Stop a member and remove it by hand. The cluster keeps its quorum, and the host keeps its data."""
    lab.run(host, "systemctl stop etcd")
    remove_member(lab, host)


def force_by_hand(lab: Lab) -> None:
    """Force a new cluster on etcd-0 as the OpenShift 3.11 guide does, then restart it without the flag.

    This leaves no recovery marker or other trace in the configuration.
    """
    drop_in = "/etc/systemd/system/etcd.service.d/temp.conf"
    put(lab, "etcd-0", drop_in, "[Service]\nEnvironment=ETCD_FORCE_NEW_CLUSTER=true\n")
    lab.run("etcd-0", "systemctl daemon-reload && systemctl restart etcd")
    lab.run("etcd-0", f"rm {drop_in} && systemctl daemon-reload && systemctl restart etcd")
    lab.wait_healthy(["etcd-0"])


def force_without_election(lab: Lab, start: str) -> None:
    """Run `start`, a forced start on etcd-0. Return once etcd has logged its peers' removal, before it elects itself."""
    slow = "sed -i 's/^ETCD_ELECTION_TIMEOUT=.*/ETCD_ELECTION_TIMEOUT={}/' /etc/etcd/etcd.conf"
    lab.run("etcd-0", f"{slow.format(40000)}; systemctl daemon-reload; {start}")
    begun = "journalctl -b -u etcd | grep -qi 'forcing restart'"
    wait.until(lambda: lab.run("etcd-0", begun, check=False).returncode == 0, "the forced start has begun", 30)
    lab.run("etcd-0", slow.format(2500))


def tree(lab: Lab, host: str, *folders: str) -> str:
    """Return the checksum, owner and mode of every file in these directories, except what a rollback saved."""
    paths = " ".join(folders)
    return lab.run(
        host,
        f"find {paths} -path '*-after' -prune -o -type f -print0 | sort -z | xargs -0 sha256sum; "
        f"find {paths} -path '*-after' -prune -o -printf '%p %u:%g %m\\n' | sort",
    ).stdout


def wrap_etcdctl(lab: Lab, script: str, host: str = "etcd-0") -> None:
    """Replace a host's etcdctl with a script, and keep the program as `etcdctl.real`.

    A script earlier in PATH would never run, because Requorum prefers the etcdctl beside etcd.
    """
    lab.run(host, "cd /usr/bin && mv etcdctl etcdctl.real && cat > etcdctl && chmod 755 etcdctl", stdin=script)
