"""What a member presents is verified as a client that trusts only the root would. The server is on loopback."""

import pytest

from tests.unit.hosts.procedures.certificates.served_chains import check_presented_chain
from tests.unit.local_shell import LocalShell


@pytest.mark.parametrize("presents_chain", [True, False])
def test_a_certificate_without_its_chain_is_rejected(presents_chain, tmp_path, monkeypatch):
    check_presented_chain(presents_chain, tmp_path, monkeypatch, LocalShell())
