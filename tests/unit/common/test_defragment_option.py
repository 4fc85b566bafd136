"""--defragment is a usage error where it cannot apply."""

from types import SimpleNamespace

import pytest

from requorum.common.options import OPTIONS
from requorum.plugin.options import _is_defragmentation


@pytest.mark.parametrize(
    ("kind", "others", "says"),
    [
        ("k3s", {}, "k3s or RKE2"),
        ("hosts", {"restore": "x.db"}, "with --restore"),
        ("hosts", {"preconditions": True}, "with --preconditions"),
        ("statefulset", {"survivor": ["etcd-0"]}, "with --survivor"),
    ],
)
def test_refused(kind: str, others: dict[str, object], says: str) -> None:
    absent = {option.attribute: None for option in OPTIONS.values()}
    config = SimpleNamespace(option=SimpleNamespace(**absent | {"abort": False, "defragment": True} | others))
    with pytest.raises(pytest.UsageError, match=says.replace(" ", r"\s+")):
        _is_defragmentation(config, SimpleNamespace(kind=kind))
