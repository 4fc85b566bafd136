"""Certificates really issued with openssl, by a CA in a temporary directory."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from cryptography import x509

from requorum.etcd.tls.clocks import TOLERANCE_SECONDS
from requorum.etcd.tls.pem import certificates_of
from requorum.hosts.facts.pki import ca
from requorum.hosts.facts.pki.certificate_requests import FOLDER, PLACED, TARGETS, CertificateRequests
from requorum.hosts.procedures.certificates.changes import (
    MakeRequest,
    RemoveCertificateRequests,
    RestoreCertificates,
    SignRequest,
    SignWithKey,
    signed_path,
)
from requorum.run.change import ChangeFailedError
from tests.unit.builders import facts
from tests.unit.ca_folder import JOINER, NAMES, SIGNER, Place, make
from tests.unit.hosts.procedures.certificates.installs import ASIDE, CA_FILE, CERT, KEY, install, prepare_signed
from tests.unit.local_shell import stand_in

pytestmark = pytest.mark.always


@pytest.fixture
def place(tmp_path: Path) -> Place:
    return make(tmp_path)


def test_a_request_is_created_once_and_only_root_can_read_its_key(place: Place) -> None:
    change = MakeRequest(JOINER, "peer", JOINER, NAMES)
    assert change.do(place.shell)
    key = place.path(f"{FOLDER}/peer.key")
    made = key.read_text()
    assert key.stat().st_mode & 0o777 == 0o600
    assert key.parent.stat().st_mode & 0o777 == 0o700
    assert not change.do(place.shell)
    assert key.read_text() == made
    (kind, request), *_ = place.issuing.requests
    assert (kind, place.issuing.placed) == ("peer", False)
    assert "PRIVATE" not in request
    assert not any("PRIVATE" in asked or made.splitlines()[1] in asked for asked in place.shell.asked)


def test_a_request_is_recreated_for_other_names(place: Place) -> None:
    MakeRequest(JOINER, "peer", JOINER, NAMES).do(place.shell)
    assert MakeRequest(JOINER, "peer", JOINER, ("DNS:other",)).do(place.shell)


def test_a_request_is_signed_once_with_the_installers_settings(place: Place) -> None:
    change = place.requested()
    assert change.do(place.shell)
    assert not change.do(place.shell)
    assert place.serials == ["01"]
    assert place.read(ca.SERIAL) == "02\n"
    made = x509.load_pem_x509_certificate(place.path(f"{ca.ISSUED}/01.pem").read_bytes())
    assert (made.not_valid_after_utc - made.not_valid_before_utc).days == 1825
    names = made.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    assert sorted(map(str, (one.value for one in names))) == ["10.0.0.12", JOINER]


def test_every_way_of_signing_backdates_by_more_than_clocks_may_differ(
    place: Place, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("requorum.hosts.procedures.certificates.changes.SIGNED", f"{FOLDER}/signed")
    with_database = place.requested()
    with_key = SignWithKey(SIGNER, ca.KEY, place.read(f"{ca.FOLDER}/ca.crt"), JOINER, NAMES, with_database.request)
    for change, path in ((with_database, f"{ca.ISSUED}/01.pem"), (with_key, signed_path(with_key.request))):
        change.do(place.shell)
        made = x509.load_pem_x509_certificate(place.path(path).read_bytes())
        age = datetime.now(UTC) - made.not_valid_before_utc
        assert timedelta(seconds=2 * TOLERANCE_SECONDS) < age < timedelta(minutes=10)


def test_two_certificates_of_one_host_get_two_serials(place: Place) -> None:
    """The installer's CA sets `unique_subject = no`."""
    for kind in ("server", "peer"):
        place.requested(kind).do(place.shell)
    assert place.serials == ["01", "02"]


@pytest.mark.parametrize(
    "killed",
    [
        "mv serial serial.old",
        "mv serial serial.old && mv serial.new serial && mv index.txt index.txt.old",
        "cp certs/01.pem certs/02.pem",
    ],
)
def test_signing_recovers_from_an_openssl_killed_between_renames(place: Place, killed: str) -> None:
    """The files it was about to rename are used, and a serial that a certificate has is not reused."""
    place.requested("server").do(place.shell)
    script = "cd /etc/etcd/ca && printf '03\\n' > serial.new && cp index.txt index.txt.new && " + killed
    assert place.shell.run(script, seconds=5).exit == 0
    place.requested("peer").do(place.shell)
    assert place.serials == ["01", "03"]


def test_a_serial_in_the_database_is_not_reused(place: Place) -> None:
    """The CA's directory was restored from a backup, except for its database."""
    place.requested("server").do(place.shell)
    place.path(ca.SERIAL).write_text("01\n")
    place.requested("peer").do(place.shell)
    assert place.serials == ["01", "02"]


@pytest.mark.parametrize(("text", "error"), [("many\n", "expected a serial"), ("FF" * 20 + "\n", None)])
def test_unusual_serial_files(place: Place, text: str, error: str | None) -> None:
    place.path(ca.SERIAL).write_text(text)
    change = place.requested()
    if error is None:
        assert change.do(place.shell)
        return
    with pytest.raises(ChangeFailedError, match=error):
        change.do(place.shell)
    assert place.serials == []


def test_an_openssl_error_is_reported(place: Place) -> None:
    place.path(ca.KEY).write_text("no key\n")
    with pytest.raises(ChangeFailedError, match="CA private key"):
        place.requested().do(place.shell)
    assert place.serials == []


def test_nothing_is_signed_on_a_full_disk(place: Place, tmp_path: Path) -> None:
    change = place.requested()
    place.shell.stands_in = stand_in(tmp_path / "bin", "df", "echo; echo x 1 1 10 1% /")
    with pytest.raises(ChangeFailedError, match="10 KiB free"):
        change.do(place.shell)


def test_installing_saves_the_replaced_files(place: Place) -> None:
    prepare_signed(place)
    place.path(CERT).write_text("old\n")
    assert install().do(place.shell)
    assert not install().do(place.shell)
    assert certificates_of(place.path(CERT).read_bytes()) == [
        x509.load_pem_x509_certificate(place.path(f"{FOLDER}/peer.crt").read_bytes())
    ]
    assert place.read(KEY) == place.read(f"{FOLDER}/peer.key")
    assert place.path(KEY).stat().st_mode & 0o777 == 0o600
    assert place.read(f"{ASIDE}{place.path(CERT)}") == "old\n"
    assert place.issuing == CertificateRequests(True, place.issuing.requests, True)


def test_a_missing_directory_is_created_so_that_etcd_can_enter_it(place: Place) -> None:
    prepare_signed(place)
    key = "/etc/etcd/ssl/own/peer.key"
    replace(install(), files=(("peer.key", key),)).do(place.shell)
    own = place.path(key).parent
    assert [at.stat().st_mode & 0o777 for at in (own.parent, own, place.path(key))] == [0o755, 0o755, 0o600]


def test_an_interrupted_installation_is_resumed(place: Place) -> None:
    """The saved file is the original, not the one that the first attempt installed."""
    prepare_signed(place)
    place.path(CERT).write_text("old\n")
    place.path(CA_FILE).mkdir()
    (place.path(CA_FILE) / "in-the-way").touch()
    with pytest.raises(ChangeFailedError):
        install().do(place.shell)
    assert not place.path(PLACED).exists()
    (place.path(CA_FILE) / "in-the-way").unlink()
    place.path(CA_FILE).rmdir()
    assert install().do(place.shell)
    assert place.read(f"{ASIDE}{place.path(CERT)}") == "old\n"


def test_a_temporary_file_next_to_a_key_is_removed(place: Place) -> None:
    """It may be a second copy of the key. Both repeating and undoing the change remove it."""
    prepare_signed(place)
    left = place.path(f"{KEY}.requorum.new-Ab12Cd")
    left.write_text("PRIVATE\n")
    install().do(place.shell)
    assert not left.exists()
    left.write_text("PRIVATE\n")
    RestoreCertificates(JOINER, ASIDE).do(place.shell)
    assert not left.exists()


def test_nothing_is_installed_if_a_key_does_not_match(place: Place) -> None:
    prepare_signed(place)
    MakeRequest(JOINER, "server", JOINER, NAMES).do(place.shell)
    place.path(f"{FOLDER}/peer.key").write_text(place.read(f"{FOLDER}/server.key"))
    with pytest.raises(ChangeFailedError, match="is not the key of"):
        install().do(place.shell)
    assert not place.path(KEY).exists()


def test_a_certificate_of_another_ca_is_not_installed(place: Place, tmp_path: Path) -> None:
    prepare_signed(place)
    place.path(f"{FOLDER}/ca-0.crt").write_text(make(tmp_path / "other").read(ca.CERTIFICATE))
    with pytest.raises(ChangeFailedError, match="unable to get"):
        install().do(place.shell)
    assert not place.path(CERT).exists()


def test_an_installation_is_rolled_back(place: Place) -> None:
    """Replaced files come back and added files are removed, except those that were changed since."""
    prepare_signed(place)
    place.path(CERT).write_text("old\n")
    install().do(place.shell)
    place.path(CA_FILE).write_text("mine\n")
    undo = RestoreCertificates(JOINER, ASIDE)
    assert undo.do(place.shell)
    assert not undo.do(place.shell)
    assert (place.read(CERT), place.path(KEY).exists(), place.read(CA_FILE)) == ("old\n", False, "mine\n")
    assert not place.path(TARGETS).exists()
    assert RemoveCertificateRequests(JOINER).do(place.shell)
    assert not RemoveCertificateRequests(JOINER).do(place.shell)
    assert place.issuing == CertificateRequests()


def test_files_replaced_by_an_earlier_attempt_are_rolled_back_too(place: Place) -> None:
    """That attempt was interrupted at its very end, so the next run finds the CA's certificate in place and skips it."""
    prepare_signed(place)
    place.path(CA_FILE).write_text("old\n")
    install().do(place.shell)
    place.path(PLACED).unlink()
    again = replace(install(), files=install().files[:2], proofs=(("peer", CA_FILE),))
    assert again.do(place.shell)
    assert RestoreCertificates(JOINER, ASIDE).do(place.shell)
    assert (place.read(CA_FILE), place.path(CERT).exists(), place.path(KEY).exists()) == ("old\n", False, False)


def test_simulated_facts() -> None:
    host = facts(2)
    for change in (MakeRequest(JOINER, "server", JOINER, NAMES), MakeRequest(JOINER, "peer", JOINER, NAMES)):
        host = change.after(host)
    assert host.issuing == CertificateRequests(True, (("server", ""), ("peer", "")))
    assert SignRequest(SIGNER, "peer", JOINER, NAMES, "").after(host) == host
    host = install().after(host)
    assert host.issuing.placed
    assert RemoveCertificateRequests(JOINER).after(host) == replace(host, issuing=CertificateRequests())


def test_a_replaced_file_keeps_its_selinux_label_and_a_new_one_gets_its_directorys(
    place: Place, tmp_path: Path
) -> None:
    """getenforce and chcon are fakes."""
    prepare_signed(place)
    place.path(CERT).write_text("old")
    place.shell.stands_in = stand_in(tmp_path / "bin", "getenforce", "echo Enforcing")
    stand_in(tmp_path / "bin", "chcon", f'echo "${{1#--reference=}}" >> {tmp_path}/references')
    install().do(place.shell)
    references = place.shell.moved_back((tmp_path / "references").read_text())
    assert references.split() == [CERT, "/etc/etcd", "/etc/etcd"]


def test_a_path_with_spaces_is_installed_and_restored(place: Place) -> None:
    prepare_signed(place)
    cert, key = "/etc/etcd/company  pki/my peer.crt", "/etc/etcd/company  pki/my peer.key"
    place.path(cert).parent.mkdir()
    place.path(cert).write_text("old\n")
    replace(install(), files=(("peer.crt", cert), ("peer.key", key))).do(place.shell)
    assert (len(certificates_of(place.path(cert).read_bytes())), place.path(key).exists()) == (1, True)
    RestoreCertificates(JOINER, ASIDE).do(place.shell)
    assert (place.read(cert), place.path(key).exists()) == ("old\n", False)
