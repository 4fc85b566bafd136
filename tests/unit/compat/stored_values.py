"""Compare what a release has stored with what today's code reads."""

from typing import Any


def assert_keeps(now: Any, then: Any) -> None:
    """Assert that two JSON documents are equal, except for the fields that only `now` has."""
    if isinstance(then, dict):
        for name, value in then.items():
            assert_keeps(now[name], value)
    elif isinstance(then, list):
        for new, old in zip(now, then, strict=True):
            assert_keeps(new, old)
    else:
        assert now == then
