"""Hosts in brackets, and patterns of extreme size."""

import pytest

from requorum.common.parsing.host_patterns import PatternError, expand, remaining


@pytest.mark.parametrize(
    ("pattern", "hosts"),
    [
        ("[2001:db8::2]:22", ("2001:db8::2",)),
        ("[::1]:22", ("::1",)),
        ("[fe80::2]:22", ("fe80::2",)),
        ("[192.0.2.3]:22", ("192.0.2.3",)),
        ("[etcd-0]:2222", ("etcd-0",)),
        ("[2001:db8::[1:2]]:22", ("2001:db8::1", "2001:db8::2")),
        ("2001:db8::22", ("2001:db8::22",)),
        ("e[1:2]:22", ("e1", "e2")),
    ],
)
def test_brackets_before_a_port_are_not_part_of_the_host(pattern: str, hosts: tuple[str, ...]) -> None:
    assert expand(pattern) == hosts
    assert remaining(pattern, hosts) == [pattern]


def test_a_split_range_keeps_brackets_and_port() -> None:
    keep = ("2001:db8::1", "2001:db8::3")
    assert remaining("[2001:db8::[1:3]]:22", keep) == ["[2001:db8::1]:22", "[2001:db8::3]:22"]


@pytest.mark.parametrize(
    "pattern", [f"e[0:{'9' * 30}]", f"e[0:{'9' * 5000}]", "e" + "[0:0]" * 2000, "e" + "[0:9]" * 50]
)
def test_an_extreme_pattern_is_refused(pattern: str) -> None:
    with pytest.raises(PatternError, match=r"more than 10000 hosts|longer than 300"):
        expand(pattern)
