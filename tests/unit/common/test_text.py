"""Lists and tables. Plans store some of these texts, so they must not change."""

import pytest

from requorum.common.text import abridge, align, name_some


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ({}, "a, b, c"),
        ({"limit": 3}, "a, b, c"),
        ({"limit": 2}, "a, b and 1 more"),
        ({"total": 2003}, "a, b, c and 2000 more"),
        ({"limit": 1, "total": 2001, "grouped": True}, "a and 2,000 more"),
    ],
)
def test_omitted_names_are_counted(options: dict, expected: str) -> None:
    assert name_some(["a", "b", "c"], **options) == expected


def test_an_abridged_list_ends_with_the_count() -> None:
    assert abridge(["a", "b", "c"], 1) == ["a", "and 2 more"]
    assert abridge([], 1) == []


def test_columns_are_aligned_without_trailing_spaces() -> None:
    assert align([("host", "state"), ("etcd-0", "up"), ("a", "")]) == ["host    state", "etcd-0  up", "a"]
    assert align([]) == []
