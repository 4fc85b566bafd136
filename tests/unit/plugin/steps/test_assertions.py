"""A failed assertion in a step is explained in plain words, without Python expressions."""

from dataclasses import replace

import pytest

from requorum.plugin.steps.assertions import assertion_message, describe_mismatch
from requorum.remote import RemoteError
from tests.unit.builders import process

ETCD = replace(process(), group="/system.slice/etcd.service")
NO_SPACE = RemoteError("a", expected="an answer", found="database space exceeded", advice="look")


@pytest.mark.parametrize(
    ("left", "right", "lines"),
    [
        ((ETCD,), (), ["the following (waited 60 s):", str(ETCD)]),
        ({2379}, set(), ["the following (waited 60 s):", "2379"]),
        (["m0", "m1"], ["m0"], ["m0, m1 (waited 60 s); expected m0"]),
        ([], ["m0"], ["none (waited 60 s); expected m0"]),
        ("", "etcd-0", ["nothing (waited 60 s); expected etcd-0"]),
        (NO_SPACE, "etcd-0", ["database space exceeded (waited 60 s)"]),
        (False, True, ["no (waited 60 s)"]),
    ],
)
def test_a_mismatch_is_described_in_plain_words(left: object, right: object, lines: list[str]) -> None:
    assert describe_mismatch(left, right, 60) == lines


@pytest.mark.parametrize(
    ("raised", "shown"),
    [
        ("assert False\n +  where False = forced()\n +    where forced = etcd-0.forced", "no"),
        (
            "assert m0, m1; expected m0\n +  where ['m0', 'm1'] = names()\n +  and   'm0' = HostFacts(…).name",
            "m0, m1; expected m0",
        ),
        ("the author's message\nassert False", "the author's message"),
        ("assert this:\n  a\n  b", "this:\n  a\n  b"),
    ],
)
def test_the_introspection_of_pytest_is_removed(raised: str, shown: str) -> None:
    assert assertion_message(AssertionError(raised)) == shown
