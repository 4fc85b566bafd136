"""Test how situations are drawn and judged."""

from __future__ import annotations

from collections import Counter
from dataclasses import replace

import pytest

from lab import cli, layout_files, layouts
from lab.drawn import judge
from lab.drawn.judge import Command, Outcome, Served, Written
from lab.drawn.situation import FAULTS, WITH_KEYS, draw, parse_seeds
from lab.spec import Spec, hosts_of

HOSTS = hosts_of(Spec(), 1)
URLS = [host.peer_url for host in HOSTS]
KEYS = {"a": "1", "b": "2"}
SURVEY = "  host    reachable  etcd state  data\n  etcd-1  yes        running     present\n"


def test_a_seed_always_draws_the_same() -> None:
    assert [draw(seed) for seed in range(60)] == [draw(seed) for seed in range(60)]
    assert draw(10).faults == ("stopped", "ok", "off")
    assert draw(70) != draw(10)


@pytest.mark.parametrize("first", [1, 1000])
def test_sixty_seeds_have_every_fault(first: int) -> None:
    drawn = [draw(seed) for seed in range(first, first + 60)]
    assert {fault for one in drawn for fault in one.faults} == set(FAULTS)
    assert {one.setting for one in drawn} == {"", "scheme", "peer port", "address", "name", "name and address"}
    assert any(one.is_full and "corrupt" in one.faults for one in drawn)


def test_every_situation_is_valid_and_keeps_the_keys() -> None:
    drawn = [draw(seed) for seed in range(1000)]
    for one in drawn:
        one.spec.validate()
        assert one.is_all_restored or set(one.voters) & set(WITH_KEYS)
        assert len(one.describe().splitlines()) == 1 + one.spec.members
    sizes = Counter(one.spec.members for one in drawn)
    assert set(sizes) == {1, 2, 3, 4, 5}
    assert sizes[3] > 500


def test_seeds_are_numbers_and_ranges() -> None:
    assert parse_seeds("7,0,5-8") == [7, 0, 5, 6, 8]


@pytest.mark.parametrize("words", ["--random=", "--random=x", "--random=9-1", "--random=1 --layout=yaml", "--keep"])
def test_wrong_options_are_explained(words: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert cli.main(["rehearse", *words.split()]) == 1
    assert "--random" in capsys.readouterr().err


@pytest.mark.parametrize("layout", layouts.NAMES)
def test_a_setting_is_replaced_in_every_layout(layout: str) -> None:
    spec = Spec(layout=layout)
    hosts = hosts_of(spec, 1)
    text = "".join(layout_files.files(spec, hosts, hosts[0], {"initial-cluster": "alone"}).values())
    assert "alone" in text
    assert hosts[1].peer_url not in text


@pytest.mark.parametrize(
    ("code", "output", "expected"),
    [
        (0, "  requorum recover --lost a", [()]),
        (3, "", [()]),
        (6, "Read the log.", [()]),
        (6, "  requorum recover -i f", [()]),
        (
            6,
            "  python -m requorum recover -i 'a b' --lost a \\\n  --confirm x --accept-loss",
            [(), ("--lost", "a", "--accept-loss")],
        ),
        (1, "", [(), ()]),
    ],
)
def test_the_operator_runs_the_printed_command_once(code: int, output: str, expected: list[judge.Flags]) -> None:
    assert [one.flags for one in judge.follow(lambda flags: Command(flags, code, output))] == expected


@pytest.mark.parametrize(
    ("code", "output", "is_named"),
    [
        (6, SURVEY + "Port 2380 of\netcd-1 does not answer.", True),
        (1, "Port 2380 of etcd-1 does not answer.", False),
        (6, SURVEY + "Check port 2380.", False),
        (6, "etcd-1 has no leader.\n\nCheck port 2380.", False),
    ],
)
def test_a_refusal_names_the_host_and_the_port(code: int, output: str, is_named: bool) -> None:
    assert judge.names_blocked_port(Command((), code, output), [HOSTS[1]]) is is_named


@pytest.mark.parametrize(
    ("flags", "keys"),
    [
        ("", "abc"),
        ("--survivor etcd-1 --lost etcd-0", "abc"),
        ("--accept-loss", "ab"),
        ("--accept-loss --survivor=etcd-1.example.com", "ac"),
        ("--accept-loss --survivor etcd-2", "ab"),
    ],
)
def test_only_accepted_loss_is_allowed(flags: str, keys: str) -> None:
    written = Written(KEYS, {"etcd-0": KEYS, "etcd-1": {"a": "1", "c": "3"}, "etcd-2": {}})
    assert set(judge.required_keys(written, tuple(flags.split()))) == set(keys)


def test_a_cluster_that_is_not_whole_is_found_out() -> None:
    whole = Served(KEYS, URLS)

    def faults(second: Served) -> str:
        return "; ".join(judge.find_faults({HOSTS[0]: whole, HOSTS[1]: second}, KEYS, HOSTS[2:], HOSTS))

    assert faults(whole) == faults(replace(whole, voters=URLS[:2])) == ""
    assert "etcd-1 lists" in faults(replace(whole, voters=URLS[1:]))
    assert "etcd-1 lists" in faults(replace(whole, learners=["http://localhost:2380"]))
    assert "only a learner" in faults(Served(KEYS, URLS[:1], URLS[1:]))
    assert "lacks 1" in faults(replace(whole, keys=KEYS | {"b": "wrong"}))
    assert "different keys" in faults(replace(whole, keys=KEYS | {"c": "3"}))


def test_outcomes_are_classified_and_counted() -> None:
    done, refused = Command((), 0, "RECOVERED"), Command((), 6, "")
    cases = [
        ([done], [], False),
        ([refused, done], [], False),
        ([refused, done], [], True),
        ([Command((), 0, "HEALTHY ")], [], False),
        ([refused, refused], [], False),
        ([done], ["a key is missing"], True),
    ]
    outcomes = [judge.classify(commands, faults, had_outside_cause=outside) for commands, faults, outside in cases]
    assert outcomes == [Outcome.ONE, Outcome.TWO, Outcome.OUTSIDE, Outcome.HEALED, Outcome.FAILED, Outcome.FAILED]
    assert ["FAILED", "2", "4,5"] in [row.split() for row in judge.tabulate(dict(enumerate(outcomes))).splitlines()]
