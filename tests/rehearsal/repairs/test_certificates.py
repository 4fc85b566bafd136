"""A new host gets certificates like the installer's. A joining host with unusable certificates is refused."""

from collections.abc import Callable, Sequence
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from lab import Lab, checksums, masters
from lab.spec import IN_CONTAINERS, ON_MASTERS, Host
from lab.writer import Write
from tests.rehearsal.helpers.hazards import edited, leaves_out, line_of, remove_ca_key
from tests.rehearsal.helpers.runbook_runs import (
    Done,
    assert_cluster_complete,
    assert_outcome,
    declared_lost,
    left_behind,
    not_undone,
    run,
    state,
    written,
)
from tests.rehearsal.helpers.sabotage import sabotaged

Labs = Callable[..., Lab]

NEW, OTHER = "etcd-2", "etcd-1"
CA_HOST = "etcd-0"
KINDS = ("server", "peer")
STEP = f"test_issue_joiner_certificates[{NEW}.example.com]"
ISSUING_NOTE = f"New certificates (server, peer) will be signed on {CA_HOST}.example.com for CN={NEW}.example.com"
WORK_DIRECTORY = "/var/lib/requorum/certificates"


def replace_host(lab: Lab) -> list[Write]:
    """Lose two of three hosts. One returns without data; the other is replaced by a new host without certificates."""

    def make() -> list[Write]:
        writes = written(lab)
        _, other, new = lab.hosts
        lab.break_hosts([new, other], "destroyed")
        lab.power_off(new)
        lab.boot(new, new=True, certificates=False)
        return writes

    return state(lab, "certificates-replaced", make)


def certificate(lab: Lab, host: Host, path: str) -> x509.Certificate:
    return x509.load_pem_x509_certificate(lab.run(host, f"cat {path}").stdout.encode())


def serials(lab: Lab) -> list[str]:
    """Return the serial numbers in the CA's database, in order."""
    lines = lab.run(lab.hosts[0], "cat /etc/etcd/ca/index.txt").stdout.splitlines()
    return [line.split("\t")[3] for line in lines]


def assert_as_installed(lab: Lab, host: Host, *extra_names: str) -> None:
    """Assert that names, usages, lifetime, owner and mode match the installer's, and that the CA lists each serial once."""
    known = serials(lab)
    assert len(known) == len(set(known))
    assert lab.run(lab.hosts[0], "cat /etc/etcd/ca/serial").stdout.strip() not in known
    ca = certificate(lab, lab.hosts[0], "/etc/etcd/ca/ca.crt")
    for kind in KINDS:
        issued = certificate(lab, host, f"/etc/etcd/{kind}.crt")
        issued.verify_directly_issued_by(ca)
        assert [one.value for one in issued.subject.get_attributes_for_oid(NameOID.COMMON_NAME)] == [host.name]
        names = issued.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
        assert [str(one) for one in names.get_values_for_type(x509.IPAddress)] == [host.address]
        assert names.get_values_for_type(x509.DNSName) == [host.name, *extra_names]
        usages = issued.extensions.get_extension_for_class(x509.ExtendedKeyUsage).value
        assert set(usages) == {ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH}
        assert (issued.not_valid_after_utc - issued.not_valid_before_utc).days == 1825
        serial = f"{issued.serial_number:02X}"
        assert serial in known
        saved = certificate(lab, lab.hosts[0], f"/etc/etcd/ca/certs/{serial}.pem")
        assert saved == issued
    paths = "/etc/etcd/{ca.crt,server.crt,server.key,peer.crt,peer.key}"
    modes = lab.run(host, f"stat -c '%U:%G %a' {paths}").stdout.splitlines()
    assert modes == [f"{'root:root' if lab.record.spec.topology in IN_CONTAINERS else 'etcd:etcd'} 600"] * 5


def test_lab_has_the_installers_ca_layout(lab3: Lab) -> None:
    """The first host has the CA and every host's generated files. On the others, the CA directory is empty."""
    first, *others = lab3.hosts
    sums = "sha256sum ca.crt {server,peer}.{crt,key}"
    for host in lab3.hosts:
        assert_as_installed(lab3, host)
        own = lab3.run(host, f"cd /etc/etcd && {sums}").stdout
        saved = f"/etc/etcd/generated_certs/etcd-{host.name}"
        assert lab3.run(first, f"cd {saved} && {sums}").stdout == own
        packed = f"mkdir /root/{host.short} && cd /root/{host.short} && tar -xzf {saved}.tgz"
        assert lab3.run(first, f"{packed} && {sums}").stdout == own
    for host in others:
        script = "stat -c '%U %a' /etc/etcd/ca; ls -A /etc/etcd/ca; ls -d /etc/etcd/generated_certs"
        assert lab3.run(host, script, check=False).stdout == "root 700\n"


def assert_no_stray_keys(lab: Lab, done: Done) -> None:
    """Assert that the run's directory has no private key outside its backups, and that no working copy is left on a host."""
    assert done.folder is not None
    for path in done.folder.rglob("*"):
        if path.is_file() and "backup" not in path.parts:
            assert b"PRIVATE KEY" not in path.read_bytes(), path
    assert lab.run(lab.hosts[2], f"ls -A {WORK_DIRECTORY} 2>/dev/null || true").stdout == ""
    assert lab.run(lab.hosts[0], f"ls -A {WORK_DIRECTORY} 2>/dev/null || true").stdout == ""


def assert_recovered(lab: Lab, done: Done, writes: Sequence[Write], *extra_names: str, verdict: str) -> None:
    assert_outcome(done, exit=0, outcome="recovered", verdict=verdict, says=["3 of 3 members"])
    assert_cluster_complete(lab, writes)
    assert left_behind(lab) == []
    assert_as_installed(lab, lab.hosts[2], *extra_names)


@pytest.mark.system("a new host, new certificates")
def test_a_new_host_gets_certificates(past3: Lab) -> None:
    """Two of three hosts are lost, and one is replaced by a host without certificates. All three become members."""
    writes = replace_host(past3)
    done = run(past3)
    assert_recovered(past3, done, writes, verdict="lost")
    assert ISSUING_NOTE in done.flat
    assert_no_stray_keys(past3, done)


def test_new_host_with_a_short_host_name(lab3: Lab) -> None:
    """The certificate must have the full name too: the installer uses `hostname -f`, and masters connect to that name."""
    writes = replace_host(lab3)
    lab3.run(NEW, f"hostname {NEW}")
    assert_recovered(lab3, run(lab3), writes, NEW, verdict="lost")


@pytest.mark.system("a new host, new certificates")
@pytest.mark.parametrize("topology", ["colocated", "container", "static-pod"])
def test_other_topologies(labs: Labs, topology: str) -> None:
    """A new master gets etcd's certificates. It already has its OpenShift certificates."""
    lab = labs(topology=topology)
    if topology in ON_MASTERS:
        masters.wait_ready(lab)
    writes = replace_host(lab)
    done = run(lab)
    assert_recovered(lab, done, writes, verdict="lost")
    assert_no_stray_keys(lab, done)


def test_plan_shows_the_certificates_to_issue(lab3: Lab) -> None:
    replace_host(lab3)
    before = lab3.checksums()
    for mode in ("--plan", "--preconditions"):
        done = run(lab3, mode)
        assert done.exit == 0, done.output
        assert ISSUING_NOTE in done.flat
    plan = run(lab3, "--plan").report.read_text(encoding="utf-8")
    for text in ("openssl req -new", "openssl ca -name etcd_ca", "-extensions etcd_v3_ca_peer", "/etc/etcd/peer.key"):
        assert text in plan
    assert checksums.changes(before, lab3.checksums()) == []


@pytest.mark.parametrize("change", range(1, 9))
def test_killed_after_each_change_and_resumed(lab3: Lab, change: int) -> None:
    """The changes are two requests, two signatures, three files and the installation. No serial is reused, no key is lost."""
    writes = replace_host(lab3)
    first = sabotaged(lab3, {"point": f"{STEP} change {change}", "how": "after"})
    assert first.returncode == -9, first.stdout
    known = serials(lab3)
    assert_recovered(lab3, run(lab3), writes, verdict="unfinished")
    signed = min(2, max(0, change - 2))
    assert len(serials(lab3)) == len(known) + 2 - signed, "certificates signed before the kill must be reused"


@pytest.mark.parametrize("point", ["installation", "cleanup"])
def test_interrupted_installation_or_cleanup_resumes(lab3: Lab, point: str) -> None:
    """The installation fails at its last file, which leaves the host out, or the run is killed before it removes the requests."""
    writes = replace_host(lab3)
    if point == "installation":
        # Each file is installed through mktemp. This wrapper kills the change's shell at the last file.
        shim = '#!/bin/bash\ncase $1 in /etc/etcd/ca.crt.*) kill -9 $PPID;; esac\nexec /usr/bin/mktemp "$@"\n'
        lab3.run(NEW, "cat > /usr/local/bin/mktemp && chmod 755 /usr/local/bin/mktemp", stdin=shim)
        done = run(lab3)
        assert_outcome(done, exit=0, outcome="recovered", verdict="lost", says=["2 of 3 members", f"Left out {NEW}"])
        assert lab3.run(NEW, "ls /etc/etcd").stdout.split() == ["etcd.conf"]
        lab3.run(NEW, "rm /usr/local/bin/mktemp")
        lab3.power_off(NEW)
        lab3.boot(NEW)
    else:
        first = sabotaged(
            lab3, {"point": f"test_remove_certificate_requests[{NEW}.example.com] change 1", "how": "before"}
        )
        assert first.returncode == -9, first.stdout
        assert lab3.run(NEW, f"ls {WORK_DIRECTORY}").stdout
    done = run(lab3)
    assert_recovered(lab3, done, writes, verdict="unfinished")
    assert_no_stray_keys(lab3, done)


def test_nothing_is_issued_before_the_forced_start(lab3: Lab) -> None:
    replace_host(lab3)
    before = lab3.checksums()
    first = sabotaged(lab3, {"point": "test_stop_survivor[etcd-0.example.com] change 1", "how": "after"})
    assert first.returncode == -9, first.stdout
    done = run(lab3, "--abort")
    assert_outcome(done, exit=0, outcome="aborted", verdict="lost", says=["Every host is back in its original state."])
    assert not_undone(before, lab3.checksums(), ran_on=True) == []
    assert lab3.run(NEW, "ls /etc/etcd").stdout.split() == ["etcd.conf"]


def test_unusable_certificates_are_replaced_only_on_request(lab3: Lab, tmp_path: Path) -> None:
    """A host with a damaged CA bundle is left out. With `certificates: make`, the files are saved and replaced."""
    writes = replace_host(lab3)
    lab3.power_off(NEW)
    lab3.boot(NEW, new=True)
    lab3.run(NEW, "echo damaged > /etc/etcd/ca.crt")
    old = lab3.run(NEW, "cat /etc/etcd/server.crt").stdout
    leaves_out(lab3, writes, [NEW], ["/etc/etcd/ca.crt is not a PEM certificate"])
    line = line_of(lab3, NEW)
    inventory = edited(lab3, tmp_path / "inventory.yaml", (line, line.replace("}", ", certificates: make}")))
    assert_recovered(lab3, run(lab3, inventory=inventory), writes, verdict="unfinished")
    assert lab3.run(NEW, "cat /etc/etcd/replaced-by-requorum-*/etc/etcd/server.crt").stdout == old
    known = serials(lab3)
    assert run(lab3, inventory=inventory).exit == 0
    assert serials(lab3) == known, "usable certificates must not be reissued"


@pytest.mark.parametrize(
    ("damage", "says"),
    [
        (
            "chmod 0644 /etc/etcd/peer.key",
            ["can read the private key /etc/etcd/peer.key", "chmod o= /etc/etcd/peer.key"],
        ),
        ("chown root: /etc/etcd/peer.key", ["cannot read /etc/etcd/peer.key (ETCD_PEER_KEY_FILE)"]),
        ("rm /etc/etcd/peer.key", ["/etc/etcd/peer.key (ETCD_PEER_KEY_FILE) is missing."]),
    ],
    ids=["world-readable", "wrong-owner", "missing"],
)
def test_exposed_unreadable_or_missing_key_leaves_the_host_out(lab3: Lab, damage: str, says: list[str]) -> None:
    writes = replace_host(lab3)
    lab3.power_off(NEW)
    lab3.boot(NEW, new=True)
    remove_ca_key(lab3)
    lab3.run(NEW, damage)
    leaves_out(lab3, writes, [NEW], says)


def test_lost_ca_host_is_only_a_warning(lab3: Lab, tmp_path: Path) -> None:
    """The warning states the consequence. The other hosts keep their certificates, and no new CA is created."""
    writes = written(lab3)
    lab3.power_off(CA_HOST, NEW)
    lab3.destroy_data(NEW)
    lab3.boot(NEW)
    inventory = declared_lost(lab3, [CA_HOST], tmp_path / "inventory.yaml")
    warning = (
        "No reachable host has the CA's key, /etc/etcd/ca/ca.key. It may be on an unreachable host: etcd-0.example.com"
    )
    done = run(lab3, inventory=inventory)
    says = [warning, "would silently create a new CA", "2 of 3 members"]
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost", says=says)
    assert_cluster_complete(lab3, writes, [OTHER, NEW])


def test_new_host_without_a_ca_is_left_out(lab3: Lab) -> None:
    writes = written(lab3)
    lab3.power_off(CA_HOST, NEW)
    lab3.boot(CA_HOST, new=True, certificates=False)
    lab3.destroy_data(NEW)
    lab3.boot(NEW)
    needs = "It needs new certificates (server, peer). No reachable host has the CA's key"
    leaves_out(lab3, writes, [CA_HOST], [needs, "Bring the CA's host back"])


def test_ca_on_an_unaffected_member_is_backed_up_and_used(lab3: Lab) -> None:
    """With quorum, the leader is the survivor and another member signs. That member's CA is backed up first."""
    writes = written(lab3)
    lab3.lead(OTHER)
    lab3.power_off(NEW)
    lab3.boot(NEW, new=True, certificates=False)
    done = run(lab3)
    assert done.summary["survivor"] == lab3.host(OTHER).name
    assert_recovered(lab3, done, writes, verdict="degraded")
    saved = lab3.run(CA_HOST, "cat /backup/etcd-config-*/ca/serial").stdout
    assert lab3.run(CA_HOST, "cat /etc/etcd/ca/serial").stdout != saved


def test_ca_database_left_by_a_killed_openssl_is_usable(lab3: Lab) -> None:
    """openssl was killed between its renames, after it had written a certificate that its database does not list."""
    writes = replace_host(lab3)
    script = """cd /etc/etcd/ca && cp -p serial serial.new && mv serial serial.old
cp -p index.txt index.txt.new && mv index.txt index.txt.old
cp certs/10.pem "certs/$(cat serial.new).pem" """
    lab3.run(CA_HOST, script)
    assert_recovered(lab3, run(lab3), writes, verdict="lost")
