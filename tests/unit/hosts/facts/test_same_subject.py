"""A certificate that has its CA's subject is trusted only if that CA has signed it."""

import pytest

from requorum.common.shell import shell_script
from tests.real_etcd.issuing import NEW_KEY, issue
from tests.unit.local_shell import LocalShell

pytestmark = pytest.mark.always


@pytest.mark.parametrize("is_signer", [True, False])
@pytest.mark.parametrize("new_key", NEW_KEY.values(), ids=NEW_KEY)
def test_the_signature_decides(tmp_path, new_key, is_signer):
    ca_key = new_key()
    (tmp_path / "ca").write_bytes(issue(ca_key, ca_key))
    (tmp_path / "member").write_bytes(issue(new_key(), ca_key if is_signer else new_key()))
    script = f"{shell_script('hosts/facts/pki/same_subject.sh')}cd {tmp_path}; vouch_for_same_subject ca < member"
    assert (LocalShell().run(script).exit == 0) == is_signer
