"""Which findings of different hosts count as one."""

import pytest

from requorum.common.problems import Problem
from requorum.plugin.output.alike import merge_advice, merge_alike, merge_tasks


@pytest.mark.parametrize(
    "text",
    [
        "It exits.\n  Dec 31 00:5{n}:1{n} etcd-{n} etcd[41{n}]: flag provided but not defined",
        'It exits.\n  {{"ts":"2026-12-31T00:51:0{n}.12{n}Z","remote-addr":"10.0.0.1{other}:4123{n}","error":"EOF"}}',
        "It exits.\n  certificate of etcd-{other}.example.com at [fd00::{other}]:2380 has expired",
        "etcd (process 41{n}) does not respond at 10.0.0.1{n} or etcd-{n}.example.com.",
    ],
)
def test_names_times_pids_and_addresses_do_not_matter(text: str) -> None:
    pairs = [(f"etcd-{n}.example.com", text.format(n=n, other=1 - n)) for n in (0, 1)]
    assert merge_alike(pairs) == [("etcd-0.example.com (similar on etcd-1.example.com)", pairs[0][1])]


@pytest.mark.parametrize(
    "pairs",
    [
        [("a", "It has 1 GB free."), ("b", "It has 2 GB free.")],
        [("a", "It runs etcd 3.4.23."), ("b", "It runs etcd 3.5.16.")],
        [("a", "It exits.\n  exit status 1"), ("b", "It exits.\n  exit status 137")],
        [("a", "It cannot reach b."), ("b", "It cannot reach a.")],
        [("a", "10.0.0.1:2379 is blocked."), ("b", "10.0.0.1:2380 is blocked.")],
        [("a", "10.0.0.1 is blocked."), ("a", "10.0.0.2 is blocked.")],
        [("", "Use --lost 10.0.0.1."), ("", "Use --lost 10.0.0.2.")],
    ],
)
def test_any_other_difference_is_kept(pairs: list[tuple[str, str]]) -> None:
    assert merge_alike(pairs) == pairs


def test_a_remedy_names_its_hosts_unless_it_is_for_all() -> None:
    full = [Problem("backup-no-space", host, "It is full.", "Free space.") for host in ("etcd-0", "etcd-1")]
    texts = [("", f"{one.host}: {one.remedy}") for one in full]
    assert merge_advice(texts, full) == ("Free space.",)
    assert merge_advice(texts, [*full, Problem("unit-masked", "etcd-2", "")]) == ("For etcd-0, etcd-1:\nFree space.",)


def test_one_text_that_names_several_hosts_is_shown_once() -> None:
    text = "Stop etcd on etcd-0 and etcd-1."
    assert merge_alike([("etcd-0", text), ("etcd-1", text)]) == [("etcd-0, etcd-1", text)]


def test_only_equal_tasks_are_merged() -> None:
    tasks = ["a: Use 192.0.2.1.", "Note: done.", "b: Use 192.0.2.1.", "c: Use 192.0.2.3."]
    assert merge_tasks(tasks, ["a", "b", "c"]) == ["a, b: Use 192.0.2.1.", "Note: done.", "c: Use 192.0.2.3."]


def test_a_host_in_a_value_does_not_replace_the_heading() -> None:
    texts = [("m0", "In /a, set `--initial-cluster=m0=x,m1=y`."), ("m1", "In /b, set `MEMBERS=m0=x,m1=y`.")]
    assert [advice.partition("\n")[0] for advice in merge_advice(texts, [])] == ["For m0:", "For m1:"]
