"""Members that have the same name."""

import pytest

from requorum.etcd.api.member_names import check_unique_names
from requorum.etcd.api.responses import Member


@pytest.mark.parametrize(("names", "count"), [(["a", "b", "c"], 0), (["a", "", ""], 0), (["a", "b", "a"], 1)])
def test_only_started_members_can_share_a_name(names: list[str], count: int) -> None:
    members = [Member(n, name, (f"https://192.0.2.{n}:2380",), (), False) for n, name in enumerate(names, 1)]
    assert [problem.code for problem in check_unique_names(members)] == ["member-name-duplicate"] * count
