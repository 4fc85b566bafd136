"""A new host gets certificates like the installer's."""

from collections.abc import Sequence

from cryptography import x509
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from lab import Lab
from lab.spec import IN_CONTAINERS, Host
from lab.writer import Write
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.hazards import put
from tests.rehearsal.helpers.interruptions import At, kill
from tests.rehearsal.helpers.runbook_runs import (
    Done,
    assert_cluster_complete,
    assert_outcome,
    left_behind,
    run,
    written,
)

NEW, OTHER = "etcd-2", "etcd-1"
CA_HOST = "etcd-0"
KINDS = ("server", "peer")
WORK_DIRECTORY = "/var/lib/requorum/certificates"


def certificate(lab: Lab, host: Host, path: str) -> x509.Certificate:
    return x509.load_pem_x509_certificate(lab.run(host, f"cat {path}").stdout.encode())


def serials(lab: Lab) -> list[str]:
    """Return the serial numbers in the CA's database, in order."""
    lines = lab.run(lab.hosts[0], "cat /etc/etcd/ca/index.txt").stdout.splitlines()
    return [line.split("\t")[3] for line in lines]


def assert_as_installed(lab: Lab, host: Host) -> None:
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
        assert names.get_values_for_type(x509.DNSName) == [host.name]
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


def assert_no_stray_keys(lab: Lab, done: Done) -> None:
    """Assert that the run's directory has no private key outside its backups, and that no working copy is left on a host."""
    assert done.folder is not None
    for path in done.folder.rglob("*"):
        if path.is_file() and "backup" not in path.parts:
            assert b"PRIVATE KEY" not in path.read_bytes(), path
    assert lab.run(lab.hosts[2], f"ls -A {WORK_DIRECTORY} 2>/dev/null || true").stdout == ""
    assert lab.run(lab.hosts[0], f"ls -A {WORK_DIRECTORY} 2>/dev/null || true").stdout == ""


def assert_recovered(lab: Lab, done: Done, writes: Sequence[Write], verdict: str) -> None:
    assert_outcome(done, exit=0, outcome="recovered", verdict=verdict)
    assert_cluster_complete(lab, writes)
    assert left_behind(lab) == []
    assert_as_installed(lab, lab.hosts[2])


def test_a_new_host_gets_certificates_after_a_failed_installation(past3: Lab) -> None:
    """Two hosts are lost, and one is replaced by a host without certificates. The failure leaves only that host out."""
    writes = written(past3, 20)
    past3.break_hosts([NEW, OTHER], "destroyed")
    past3.power_off(NEW)
    past3.boot(NEW, new=True, certificates=False)
    # Each file is installed through mktemp. This wrapper kills the change's shell at the last file.
    shim = '#!/bin/bash\ncase $1 in /etc/etcd/ca.crt.*) kill -9 $PPID;; esac\nexec /usr/bin/mktemp "$@"\n'
    put(past3, NEW, "/usr/local/bin/mktemp", shim, mode="0755")
    files_before = past3.run(NEW, "ls /etc/etcd").stdout

    first = run(past3)
    assert_outcome(first, exit=0, outcome="recovered", verdict="lost")
    assert first.summary["missing"] == [past3.host(NEW).name]
    assert past3.run(NEW, "ls /etc/etcd").stdout == files_before

    past3.run(NEW, "rm /usr/local/bin/mktemp")
    done = run(past3)
    assert_recovered(past3, done, writes, verdict="unfinished")
    assert_no_stray_keys(past3, done)


def test_the_ca_of_an_unaffected_member_signs_each_certificate_once(labs: Labs) -> None:
    """With quorum, the leader is the survivor and another member signs. The run is killed after the first signature."""
    lab = labs(topology="container")
    writes = written(lab, 20)
    lab.lead(OTHER)
    lab.power_off(NEW)
    lab.boot(NEW, new=True, certificates=False)
    serials_before = serials(lab)
    next_serial = lab.run(CA_HOST, "cat /etc/etcd/ca/serial").stdout

    kill(lab, after=At(change="SignRequest"))
    done = run(lab)
    assert_recovered(lab, done, writes, verdict="unfinished")
    assert_no_stray_keys(lab, done)
    assert len(serials(lab)) == len(serials_before) + len(KINDS)
    assert next_serial in lab.run(CA_HOST, "cat /backup/etcd-config-*/ca/serial").stdout.splitlines(keepends=True)
