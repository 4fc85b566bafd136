"""A replacement keeps what else its file and its certificate had. openssl really runs, in a temporary directory."""

import os
from dataclasses import replace

import pytest

from requorum.hosts.diagnosis.preflight.certificates import certificate_orders
from requorum.hosts.facts.pki import certificate_requests
from requorum.hosts.procedures.certificates import operations
from requorum.run.change import ChangeFailedError
from tests.unit.builders import inventory, recovery_marker
from tests.unit.cluster_pki import ISSUING, ROOT, make_ca, make_leaf
from tests.unit.hosts.procedures.certificates.shapes import SEPARATE, Member, check_content_is_kept

pytestmark = pytest.mark.always


def as_peer(settings):
    return {f"peer-{setting}": file for setting, file in settings.items()}


@pytest.mark.parametrize(
    ("has_database", "trusted", "days"),
    [(True, ROOT.pem, 10), (False, ISSUING.pem + ROOT.pem, -1)],
    ids=["renewal", "repair"],
)
def test_a_new_certificate_keeps_its_chain_subject_names_usages_and_key_type(tmp_path, has_database, trusted, days):
    check_content_is_kept(Member(tmp_path, SEPARATE), has_database, trusted, days)


@pytest.mark.parametrize("has_database", [True, False])
def test_a_certificate_without_a_common_name_gets_none(tmp_path, has_database):
    check_content_is_kept(Member(tmp_path, SEPARATE), has_database, ROOT.pem, 10, subject="O=shop")


def test_one_linked_file_for_everything_keeps_its_layout_and_can_be_restored(tmp_path):
    server = {"cert-file": "link.pem", "key-file": "all.pem", "trusted-ca-file": "trusted.crt"}
    member = Member(tmp_path, server | as_peer(server | {"cert-file": "all.pem"}))
    old = make_leaf(ISSUING, [member.address])
    original = f"# Managed by hand\n{old.key_pem}Not After: soon\n{old.pem}{ISSUING.pem}{ROOT.pem}"
    member.write({"all.pem": original, "trusted.crt": ROOT.pem})
    member.file("link.pem").symlink_to("all.pem")
    member.file("all.pem").chmod(0o640)
    if os.geteuid() == 0:
        os.chown(member.file("all.pem"), 12, 34)
    before = member.file("all.pem").stat()
    member.hold_ca(ISSUING)
    host, order = member.order_renewal()
    assert not any(b"PRIVATE" in file.pem for file in host.certificates.files)

    member.issue(host, order)
    assert member.blocks("all.pem") == ["KEY", "CERTIFICATE", "CERTIFICATE", "CERTIFICATE"]
    assert member.chain("all.pem")[0] != old.certificate
    assert member.chain("all.pem")[1:] == [ISSUING.certificate, ROOT.certificate]
    assert member.has_key_of("all.pem", "all.pem")
    text = member.file("all.pem").read_text()
    assert text.startswith("# Managed by hand\n")
    assert "Not After" not in text
    after = member.file("all.pem").stat()
    assert (after.st_uid, after.st_gid, after.st_mode) == (before.st_uid, before.st_gid, before.st_mode)
    assert member.file("link.pem").is_symlink()

    begun = replace(host, marker=recovery_marker(), issuing=certificate_requests.CertificateRequests(there=True))
    member.apply(operations.roll_back(begun))
    assert member.file("link.pem").read_text() == original


def test_copies_of_the_key_and_certificate_in_each_others_file_are_replaced_too(tmp_path):
    member = Member(tmp_path, SEPARATE)
    old = make_leaf(ISSUING, [member.address])
    files = {"server.crt": old.pem + old.key_pem + ISSUING.pem, "server.key": old.key_pem + old.pem}
    member.write(files | {"trusted.crt": ROOT.pem})
    member.hold_ca(ISSUING)
    member.renew()
    assert member.blocks("server.crt") == ["CERTIFICATE", "KEY", "CERTIFICATE"]
    assert member.chain("server.key") == member.chain("server.crt")[:1] != [old.certificate]
    assert member.has_key_of("server.crt", "server.crt")
    assert member.has_key_of("server.key", "server.crt")


def test_a_rebuilt_host_gets_the_chain_of_the_others(tmp_path):
    survivor = Member(tmp_path / "survivor", as_peer(SEPARATE))
    own = make_leaf(ISSUING, [survivor.address], 300)
    survivor.write({"server.crt": own.pem + ISSUING.pem, "server.key": own.key_pem, "trusted.crt": ROOT.pem})
    survivor.hold_ca(ISSUING, has_database=True)
    rebuilt = Member(tmp_path / "rebuilt", as_peer(SEPARATE), n=2)
    first, host = survivor.facts, rebuilt.facts
    (order,) = certificate_orders(inventory(), {first.name: first, host.name: host}, first.name, [host.name], {})
    rebuilt.issue(host, order, survivor)
    assert rebuilt.chain("server.crt")[1:] == [ISSUING.certificate]
    assert rebuilt.chain("trusted.crt") == [ROOT.certificate]


def test_a_chain_that_only_etcd_would_accept_is_not_installed(tmp_path):
    member = Member(tmp_path, SEPARATE)
    old = make_leaf(ISSUING, [member.address])
    member.write(
        {"server.crt": old.pem + ISSUING.pem, "server.key": old.key_pem, "trusted.crt": ISSUING.pem + ROOT.pem}
    )
    member.hold_ca(ISSUING)
    host, order = member.order_renewal()
    without_link = replace(order.content("server"), chain=make_ca("unrelated", ROOT).pem)
    with pytest.raises(ChangeFailedError, match="unable to get local issuer"):
        member.issue(host, replace(order, contents=(("server", without_link),)))
    assert member.chain("server.crt")[0] == old.certificate
