"""What a failed assertion of a step tells a reader: words, and no Python."""

from __future__ import annotations

from dataclasses import replace

import pytest

from requorum.plugin.assertions import compared, message
from requorum.remote import RemoteError
from tests.unit.builders import process

ETCD = replace(process(), group="/system.slice/etcd.service")
NO_SPACE = RemoteError("a", expected="an answer", found="database space exceeded", advice="look")


@pytest.mark.parametrize(
    ("left", "right", "lines"),
    [
        ((ETCD,), (), ["this, and nothing of it was expected:", "etcd runs: process 100 of etcd.service"]),
        ({2379}, set(), ["this, and nothing of it was expected:", "2379"]),
        (["m0", "m1"], ["m0"], ["m0, m1 (waited 60 s); expected m0"]),
        ([], ["m0"], ["none (waited 60 s); expected m0"]),
        ("", "etcd-0", ["nothing (waited 60 s); expected etcd-0"]),
        (NO_SPACE, "etcd-0", ["database space exceeded (waited 60 s)"]),
        (False, True, ["no (waited 60 s)"]),
    ],
)
def test_compared(left: object, right: object, lines: list[str]) -> None:
    assert compared(left, right, 60) == lines


@pytest.mark.parametrize(
    ("said", "words"),
    [
        ("assert False\n +  where False = forced()\n +    where forced = etcd-0.forced", "no"),
        (
            "assert m0, m1; expected m0\n +  where ['m0', 'm1'] = names()\n +  and   'm0' = HostFacts(…).name",
            "m0, m1; expected m0",
        ),
        ("its own words\nassert False", "its own words"),
        ("assert this:\n  a\n  b", "this:\n  a\n  b"),
    ],
)
def test_message(said: str, words: str) -> None:
    assert message(AssertionError(said)) == words
