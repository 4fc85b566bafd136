"""The linter keeps the names `one` and `found` out."""

import pytest

from tests.lint_names import find_vague_names


@pytest.mark.parametrize(
    ("source", "name"),
    [
        ("found = 1", "found"),
        ("[one.name for one in members]", "one"),
        ("sorted(members, key=lambda one: one.name)", "one"),
        ("if found := search(): pass", "found"),
        ("def conclude(found): pass", "found"),
        ("def one(name): pass", "one"),
        ("def fail(expected): found = 1", "found"),
    ],
)
def test_a_vague_name_is_rejected(source, name):
    assert list(find_vague_names(source)) == [(1, name)]


@pytest.mark.parametrize(
    "source",
    [
        "def fail(expected, *, found): raise Error(expected=expected, found=found)",
        "class Marker:\n    found: str = ''",
    ],
)
def test_an_error_or_a_released_name_may_have_found(source):
    assert list(find_vague_names(source)) == []
