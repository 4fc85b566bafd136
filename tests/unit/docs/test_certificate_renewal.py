"""The commands of docs/guides/certificates.md that renew what has ended, on a CA as the installer leaves it."""

import re
from datetime import UTC, datetime, timedelta
from pathlib import Path

from cryptography import x509

from lab import flannel
from lab.spec import Spec, hosts_of
from requorum.etcd.tls.certificates import RENEWAL, has_issued, names_in
from requorum.hosts.procedures.certificates.changes import MakeRequest
from tests.unit import ca_folder
from tests.unit.ca_folder import JOINER, NAMES

PAGE = (Path(__file__).parents[3] / "docs/guides/certificates.md").read_text(encoding="utf-8")


def test_the_ca_keeps_its_key_and_signs_its_requests_anew(tmp_path: Path) -> None:
    place = ca_folder.make(tmp_path)
    before = x509.load_pem_x509_certificate(place.read("/etc/etcd/ca/ca.crt").encode())
    folder = f"/etc/etcd/generated_certs/etcd-{JOINER}"
    place.path(folder).mkdir(parents=True)
    for kind in ("server", "peer"):
        MakeRequest(JOINER, kind, JOINER, NAMES).do(place.shell)
        place.path(f"{folder}/{kind}.csr").write_text(place.issuing.request(kind), encoding="ascii")
    (heading,) = re.findall(r"\*(.+)\*", RENEWAL)
    (commands,) = re.findall(rf"^## {heading}\n.*?^```\n(.*?)^```$", PAGE, re.M | re.S)
    said = place.shell.run(commands.replace("/root/", f"{tmp_path}/"), seconds=60)
    assert said.exit == 0, said.stderr
    after = x509.load_pem_x509_certificate(place.read("/etc/etcd/ca/ca.crt").encode())
    assert (after.public_key(), after.subject) == (before.public_key(), before.subject)
    soon = datetime.now(UTC) + timedelta(days=1824)
    for kind in ("server", "peer"):
        made = x509.load_pem_x509_certificate(place.read(f"{folder}/{kind}.crt").encode())
        assert has_issued(after, made)
        assert names_in(made) == {one.partition(":")[2] for one in NAMES}
        assert min(made.not_valid_after_utc, after.not_valid_after_utc) > soon


def test_flannels_own_certificates_are_renewed_too() -> None:
    """They are of the same CA, and end on the same day: flanneld went on without etcd."""
    hosts = hosts_of(Spec(flannel=True), 7)
    named = re.findall(r"--etcd-(?:ca|cert)file=(\S+)/([^/\s\"']+)", flannel.conf(hosts, hosts[0]))
    assert len(named) == 2
    rows = [line for line in PAGE.splitlines() if line.startswith("|")]
    for folder, file in named:
        assert any(file in row and f"`{folder}/" in row for row in rows), file
