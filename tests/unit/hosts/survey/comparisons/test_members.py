"""Which differences between members may be writes. The members' key listings are faked."""

from collections.abc import Sequence

import pytest

from requorum.hosts.facts.host import Agreement
from requorum.hosts.survey.comparisons.members import _Members, _Record

Keys = dict[bytes, _Record]

RECORD = _Record(revision=5, version=2, value="one", lease=0)
BASE = {b"key": RECORD}
EXTRA = {**BASE, b"extra": RECORD}
DAMAGED = {b"key": RECORD._replace(value="two")}


def ahead_of(keys: dict[str, Keys | None], *, behind: str = "", is_complete: bool = True) -> dict[str, set[str]]:
    class FakeMembers(_Members):
        def _differing_pages(self, two: Sequence[str], revisions: object) -> tuple[dict[str, Keys], bool]:
            listed = {name: one for name in two if (one := keys[name]) is not None}
            if len(listed) < 2:
                raise ValueError(revisions)
            return listed, is_complete

    groups = [Agreement((name,), 9, frozenset(keys.keys() & {behind} - {name})) for name in keys]
    return {one.hosts[0]: set(one.ahead_of) for one in FakeMembers({}, {}).with_differences(groups, {})}


@pytest.mark.parametrize(
    ("keys", "if_level", "if_behind"),
    [
        pytest.param(EXTRA, True, False, id="unique key"),
        pytest.param({b"key": RECORD._replace(version=3, value="two")}, True, True, id="higher version"),
        pytest.param({b"key": RECORD._replace(revision=6)}, True, True, id="higher revision"),
        pytest.param({b"key": RECORD._replace(revision=8, version=1)}, True, True, id="created again"),
        pytest.param(None, True, True, id="failed listing"),
        pytest.param(DAMAGED, False, False, id="value only"),
        pytest.param({}, False, False, id="missing key"),
    ],
)
def test_what_may_be_a_write(keys: Keys | None, if_level: bool, if_behind: bool) -> None:
    assert ("a" in ahead_of({"a": BASE, "b": keys})["b"]) is if_level
    assert ("a" in ahead_of({"a": BASE, "b": keys}, behind="b")["b"]) is if_behind


def test_pages_that_were_not_fetched_may_have_writes() -> None:
    assert ahead_of({"a": BASE, "b": DAMAGED}, is_complete=False) == {"a": {"b"}, "b": {"a"}}


def test_every_pair_of_a_three_way_split_is_compared() -> None:
    found = ahead_of({"a": BASE, "b": EXTRA, "c": {**BASE, b"other": RECORD}})
    assert found == {"a": set(), "b": {"a", "c"}, "c": {"a", "b"}}
