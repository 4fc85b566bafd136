"""--renew-certificates is a usage error where it cannot apply."""

from types import SimpleNamespace

import pytest

from requorum.plugin.options import _is_renewal


@pytest.mark.parametrize(
    ("kind", "others", "says"),
    [("statefulset", {}, "Secret"), ("k3s", {}, "k3s or RKE2"), ("hosts", {"restore": "x.db"}, "with --restore")],
)
def test_refused(kind: str, others: dict[str, str], says: str) -> None:
    config = SimpleNamespace(option=SimpleNamespace(abort=False, renew_certificates=True, **others))
    with pytest.raises(pytest.UsageError, match=says.replace(" ", r"\s+")):
        _is_renewal(config, SimpleNamespace(kind=kind))
