"""Test how situations are drawn and judged."""

import gzip
from collections import Counter
from dataclasses import replace
from pathlib import Path

import pytest

from lab import cli, layout_files, layouts
from lab.drawn import judge
from lab.drawn.advice import Flags, Recover, Shell, Subcommand, find_advice
from lab.drawn.judge import Command, Outcome, Served, Written
from lab.drawn.situation import FAULTS, INTACT, OUTSIDE, WITH_KEYS, draw, parse_seeds
from lab.errors import LabError
from lab.spec import Spec, hosts_of

HOSTS = hosts_of(Spec(), 1)
URLS = [host.peer_url for host in HOSTS]
KEYS = {"a": "1", "b": "2"}
SURVEY = "  host    reachable  etcd state  data\n  etcd-1  yes        running     present\n"


def test_a_seed_always_draws_the_same() -> None:
    assert [draw(seed) for seed in range(60)] == [draw(seed) for seed in range(60)]
    assert draw(10).faults == ("stopped", "ok", "off")
    assert draw(70) != draw(10)


def test_each_kind_of_damage_is_drawn_beside_a_lagging_member():
    drawn = [set(draw(seed).faults) - {"empty", "off"} for seed in range(1, 121)]
    for damage in ("no-db", "no-wal", "no-snap", "zero-db", "short-db", "no-meta", "wal-crc"):
        assert {damage, "lagging"} in drawn


@pytest.mark.parametrize("first", [1, 1000])
def test_sixty_seeds_have_every_fault(first: int) -> None:
    drawn = [draw(seed) for seed in range(first, first + 60)]
    assert {fault for one in drawn for fault in one.faults} == set(FAULTS)
    assert {one.setting for one in drawn} == {"", "scheme", "peer port", "address", "name", "name and address"}
    assert any(one.is_full and "corrupt" in one.faults for one in drawn)


def test_an_outside_cause_is_on_one_host_a_majority_or_all() -> None:
    drawn = [one for seed in range(1000) if (one := draw(seed)).outside_cause]
    assert all(sum(fault in INTACT for fault in one.voters) >= one.quorum for one in drawn)
    spread = {(one.outside_cause, one.faults.count(one.outside_cause)) for one in drawn if one.spec.members == 3}
    assert spread == {(cause, count) for cause in OUTSIDE for count in (1, 2, 3)} - {("proxy", 1), ("proxy", 2)}


def test_every_situation_is_valid_and_keeps_the_keys() -> None:
    drawn = [draw(seed) for seed in range(1000)]
    for one in drawn:
        one.spec.validate()
        assert one.is_all_restored or set(one.voters) & set(WITH_KEYS) or one.needs_lagging_member
        assert len(one.describe().splitlines()) == 1 + one.spec.members
    sizes = Counter(one.spec.members for one in drawn)
    assert set(sizes) == {1, 2, 3, 4, 5}
    assert sizes[3] > 500


def test_with_a_past_only_the_faults_are_drawn() -> None:
    drawn = [draw(seed, past=True) for seed in range(300)]
    assert {situation.spec for situation in drawn} == {Spec(past=True)}
    assert not any(situation.setting or situation.has_learner for situation in drawn)
    assert {fault for situation in drawn for fault in situation.faults} == set(FAULTS) - {"corrupt"}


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
def test_the_operator_runs_the_printed_command_once(code: int, output: str, expected: list[Flags]) -> None:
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


@pytest.mark.parametrize(
    ("output", "is_blamed"),
    [
        ("rerun       requorum recover -i f", False),
        ("  requorum recover -i f --lost etcd-2.example.com", False),
        ("next      To replace it anyway, rerun with `--replace etcd-1`.", True),
        ("cause     It was named with `--replace etcd-1`.", False),
        ("  requorum recover -i f --lost etcd-2 --lost etcd-1.example.com", True),
        ("rerun       requorum recover --replace=etcd-0", True),
        ("  requorum recover --survivor etcd-0\n  requorum recover", True),
        ("  requorum recover --to-revision latest", True),
    ],
)
def test_a_command_that_gives_up_intact_data_is_found_out(output: str, is_blamed: bool) -> None:
    assert bool(judge.find_blame([Command((), 6, output), Command((), 6, "")], HOSTS[:2])) is is_blamed


@pytest.mark.parametrize(
    ("code", "output", "is_named"),
    [
        (6, "REFUSED etcd-0, etcd-1: It exited with status\n 78.", True),
        (1, "FAILED etcd-0, etcd-1: It exited with status 78.", True),
        (0, "RECOVERED etcd-0, etcd-1: It exited with status 78.", False),
        (6, SURVEY + "REFUSED etcd-0: It exited with status 78.", False),
        (6, "REFUSED etcd-0, etcd-1: No cause outside etcd was found.", False),
    ],
)
def test_the_outcome_names_the_outside_cause_and_its_hosts(code: int, output: str, is_named: bool) -> None:
    assert judge.names_cause(Command((), code, output), "status 78", HOSTS[:2]) is is_named


REFUSAL = """\
cause     [a-code] etcd-0.example.com (similar on
          etcd-1.example.com): It logged:
            reboot is required
details   python -m requorum explain a-code
next      Read the log:
            journalctl -u etcd
          For etcd-1.example.com: Check `dmesg`. If you cannot, rerun with `--replace
          etcd-1`. On etcd-2.example.com, run:
            echo `date`
          If you agree with these decisions, run:
            requorum recover -i f --lost etcd-3
"""


def test_every_printed_command_is_found_with_its_hosts() -> None:
    assert find_advice(REFUSAL, ("--fence",)) == [
        Subcommand(("explain", "a-code")),
        Recover(("--lost", "etcd-3")),
        Shell("journalctl -u etcd", ("etcd-0", "etcd-1")),
        Shell("dmesg", ("etcd-1",), is_in_sentence=True),
        Recover(("--fence", "--replace", "etcd-1")),
        Shell("echo `date`", ("etcd-2",)),
    ]


def test_the_operator_also_follows_the_advice_of_later_runs() -> None:
    outputs = [
        "next      Check `dmesg`, or rerun with `--fence`.",
        "next      Run `requorum abort`.",
        "next      Check `dmesg`, or rerun with `--survivor a`.",
        "",
    ]
    done: list[object] = []

    def recover(flags: Flags) -> Command:
        done.append(flags)
        return Command(flags, 6, outputs.pop(0))

    assert judge.follow_all(recover, done.append).flags == ()
    dmesg = Shell("dmesg", (), is_in_sentence=True)
    assert done == [(), ("--fence",), Subcommand(("abort",)), dmesg, (), ("--survivor", "a")]


def test_advice_that_never_ends_is_found_out() -> None:
    def recover(flags: Flags) -> Command:
        return Command(flags, 6, f"next      Rerun with `--quota {len(flags)}`.")

    with pytest.raises(LabError, match="still new advice"):
        judge.follow_all(recover, print)


def test_a_password_in_an_output_or_a_report_is_found_out(tmp_path: Path) -> None:
    (tmp_path / "reports").mkdir()
    (tmp_path / "1.txt").write_bytes(b"http://user:***@proxy")
    (tmp_path / "2.txt").write_bytes(b"http://user:secret@proxy")
    (tmp_path / "reports/log.gz").write_bytes(gzip.compress(b"secret " * 9))
    assert judge.find_password(tmp_path, "secret") == ["a password is in 2.txt", "a password is in reports/log.gz"]


def test_a_member_that_was_replaced_or_forced_is_found_out() -> None:
    ids, logs = dict(zip(URLS, (1, 2, 3), strict=True)), dict.fromkeys(HOSTS[:2], "restarting member")
    assert judge.find_rebuilt(ids, ids | {URLS[2]: 4}, logs) == []
    assert judge.find_rebuilt(ids, ids | {URLS[1]: 4}, logs) == ["etcd-1 was replaced"]
    assert judge.find_rebuilt(ids, ids, logs | {HOSTS[0]: "forcing restart of member"}) == ["etcd-0 was forced"]


def test_only_a_step_may_repeat_what_was_said_before() -> None:
    warning = "Any write that reached only the lost members is lost. How many there were is unknown.\n"
    assert not judge.find_bad_messages([Command((), 0, f"{warning}23:09:03Z ok 44  Start etcd\n\n{warning}")])
    assert judge.find_bad_messages([Command((), 6, f"{warning}\n{warning}"), Command((), 0, "")])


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
