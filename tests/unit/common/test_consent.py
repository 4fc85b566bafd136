"""The table of consent, stated a second time: a row that is weakened fails here."""

import ast
from dataclasses import replace
from itertools import combinations
from pathlib import Path

import pytest

from requorum.common.consent import Consent, LossKind, flags_for
from requorum.common.decisions import UNDECIDED, Decisions
from requorum.inventory.decisions import with_decisions
from tests.unit.builders import inventory, name

PROJECT = Path(__file__).parents[3]
HOST = name(1)
FLAGS = {
    "--survivor": Decisions(survivor=HOST),
    "--accept-loss": Decisions(accept_loss=True),
    "--lost": Decisions(lost=(name(2),)),
    "--accept-failover": Decisions(accept_failover=True),
    "--accept-no-auth": Decisions(accept_no_auth=True),
    "--accept-pause": Decisions(accept_pause=True),
    "--accept-ca-loss": Decisions(accept_ca_loss=True),
    "--accept-difference": Decisions(differences=("v3",)),
}
KEYS = {"survivor:": FLAGS["--survivor"], "accept_loss:": FLAGS["--accept-loss"], "lost:": FLAGS["--lost"]}
REMEMBERED = "remembered"

BOTH_FLAGS = ["--survivor --accept-loss"]
BOTH_ANYWHERE = [*BOTH_FLAGS, "--survivor accept_loss:", "--accept-loss survivor:", "survivor: accept_loss:"]
ENOUGH = {
    LossKind.OTHER_HISTORY: BOTH_ANYWHERE,
    LossKind.HISTORY_BY_NAME: ["--survivor", REMEMBERED],
    LossKind.UNRELATED_CLUSTER: ["--accept-loss"],
    LossKind.NEWER_WAL: BOTH_ANYWHERE,
    LossKind.NEWER_BACKUP: ["--accept-loss"],
    LossKind.UNVERIFIED_VOTER: BOTH_ANYWHERE,
    LossKind.DIVERGED_MEMBER: ["--accept-loss", "accept_loss:"],
    LossKind.DAMAGED_MEMBER: ["--accept-loss", REMEMBERED],
    LossKind.UNREADABLE_DATA: BOTH_FLAGS,
    LossKind.MISPLACED_DATA: BOTH_FLAGS,
    LossKind.OPEN_FILES: ["--accept-loss"],
    LossKind.EARLIER_SURVIVOR: ["--accept-loss"],
    LossKind.OTHER_RECOVERY: ["--survivor"],
    LossKind.OTHER_FORCED_RECOVERY: BOTH_FLAGS,
    LossKind.ORIGINAL_DATA: ["--survivor"],
    LossKind.INTACT_MAJORITY: ["--survivor"],
    LossKind.SERVING_CLUSTER: ["--survivor"],
    LossKind.SERVING_MAJORITY: ["--survivor", "survivor:"],
    LossKind.CORRUPT_ALARM: ["--survivor", "survivor:"],
    LossKind.INELIGIBLE_SURVIVOR: [*BOTH_FLAGS, "--accept-loss survivor:"],
    LossKind.SALVAGE_INSTEAD_OF_FORCE: BOTH_FLAGS,
    LossKind.REBUILD: ["--accept-loss", "accept_loss:"],
    LossKind.LOST_HOST: ["--lost", "lost:"],
    LossKind.LEASES: ["--accept-pause"],
    LossKind.AUTHENTICATION: ["--accept-no-auth"],
    LossKind.FAILOVER: ["--accept-failover"],
    LossKind.CA_KEY: ["--accept-ca-loss"],
    LossKind.DIFFERENCE: ["--accept-difference"],
}
"""For each kind of loss, the smallest sets of flags and keys that allow it."""


def merge(words, meanings):
    fields = {}
    for word in set(words) & meanings.keys():
        fields |= {
            field: getattr(meanings[word], field) for field in Decisions.__slots__ if getattr(meanings[word], field)
        }
    return Decisions(**fields)


def list_all_inputs():
    words = [*FLAGS, *KEYS, REMEMBERED]
    for count in range(len(words) + 1):
        for given in combinations(words, count):
            yield set(given), Consent(merge(given, FLAGS), merge(given, KEYS))


ALL_INPUTS = list(list_all_inputs())


@pytest.mark.parametrize("kind", LossKind)
def test_a_loss_is_allowed_by_exactly_these_inputs(kind):
    enough = [set(words.split()) for words in ENOUGH[kind]]
    for given, consent in ALL_INPUTS:
        is_enough = any(words <= given for words in enough)
        assert consent.allows(kind, is_remembered=REMEMBERED in given) is is_enough, sorted(given)


@pytest.mark.parametrize("kind", LossKind)
def test_nothing_is_allowed_by_default(kind):
    assert not Consent(UNDECIDED).allows(kind)
    assert Consent(UNDECIDED).survivor_for(kind) == ""


@pytest.mark.parametrize("kind", LossKind)
def test_the_advised_flags_are_those_that_allow_the_loss(kind):
    subject = {LossKind.DIFFERENCE: "v3", LossKind.LOST_HOST: name(2)}.get(kind, HOST)
    assert flags_for(kind, subject) == merge(ENOUGH[kind][0].split(), FLAGS)


def test_a_name_counts_only_for_its_own_host():
    consent = Consent(Decisions(survivor=HOST, accept_loss=True, lost=(name(0), name(2)), differences=("v2",)))
    assert consent.allows(LossKind.UNREADABLE_DATA, naming=[name(0), HOST])
    assert not consent.allows(LossKind.UNREADABLE_DATA, naming=[name(0)])
    assert not consent.allows(LossKind.UNREADABLE_DATA, naming=[])
    assert [consent.is_lost(name(number)) for number in range(3)] == [True, False, True]
    assert consent.allows(LossKind.DIFFERENCE, naming=["v2"])
    assert not consent.allows(LossKind.DIFFERENCE, naming=["v2-memory"])


def test_a_survivor_counts_only_with_everything_that_the_loss_needs():
    keys = Decisions(survivor=name(0), accept_loss=True)
    assert Consent(UNDECIDED, keys).survivor_for(LossKind.NEWER_WAL) == name(0)
    assert Consent(UNDECIDED, keys).survivor_for(LossKind.ORIGINAL_DATA) == ""
    assert Consent(Decisions(survivor=HOST), keys).survivor_for(LossKind.NEWER_WAL) == HOST
    assert not Consent(Decisions(survivor=HOST), keys).allows(LossKind.NEWER_WAL, naming=[name(0)])
    assert Consent(Decisions(survivor=HOST), keys).survivor_for(LossKind.MISPLACED_DATA) == ""


def test_some_loss_is_accepted_by_the_flag_or_the_key():
    for given, consent in ALL_INPUTS:
        assert consent.accepts_some_loss is bool(given & {"--accept-loss", "accept_loss:"})


def test_several_losses_are_asked_for_in_one_command():
    kinds = (LossKind.REBUILD, LossKind.AUTHENTICATION)
    both = Decisions(accept_loss=True, accept_no_auth=True)
    assert Consent(UNDECIDED).ask_for(kinds) == Consent(Decisions(accept_loss=True)).ask_for(kinds) == both
    assert Consent(both).ask_for(kinds) == Consent(UNDECIDED).ask_for(()) == UNDECIDED


def test_an_inventory_keeps_its_keys_apart_from_the_flags():
    plain = inventory()
    hosts = tuple(replace(host, lost=host.name == name(2)) for host in plain.etcd.hosts)
    forgotten = replace(plain, etcd=replace(plain.etcd, hosts=hosts, survivor=HOST, accept_loss=True))
    by_keys = with_decisions(forgotten, UNDECIDED).consent
    by_flags = with_decisions(plain, Decisions(survivor=HOST, accept_loss=True, lost=(name(2),))).consent
    for kind, enough in ENOUGH.items():
        assert by_keys.allows(kind) is any("--" not in words and words != REMEMBERED for words in enough), kind
        assert by_flags.allows(kind) is any(word in enough[0] for word in ("--survivor", "--accept-loss", "--lost"))
    assert not with_decisions(forgotten, Decisions(survivor=name(2))).consent.is_lost(name(2))


READERS = {
    "requorum/common/consent.py": "It decides.",
    "requorum/inventory/decisions.py": "It merges the flags into the inventory.",
    "requorum/inventory/model.py": "It hands the keys to `Consent`.",
    "requorum/hosts/diagnosis/remembered.py": "It recalls the flags of an interrupted run.",
    "requorum/cli/salvage.py": "It takes the flags from the command line.",
    "requorum/common/problems.py": "It judges the flags of our own advice.",
    "requorum/plugin/screens/choice.py": "It chooses among our own advised commands.",
    "requorum/hosts/diagnosis/health.py": "It warns about a key that was left in the inventory.",
    "requorum/hosts/diagnosis/wording.py": "It says whether the flag or the key was used.",
}
ACCEPTANCES = {"accept_loss", "accept_failover", "accept_no_auth", "accept_pause", "accept_ca_loss"}


def reads_a_flag(node):
    """Return whether this reads an acceptance, or tells `--survivor` from the key by reading it from an inventory."""
    if not isinstance(node, ast.Attribute):
        return False
    owner = ast.unparse(node.value)
    is_survivor_flag = node.attr == "survivor" and owner.endswith("inventory.decisions")
    return node.attr in ACCEPTANCES or is_survivor_flag


def test_no_other_module_reads_the_flags():
    readers = set()
    for folder in ("requorum", "runbook", "checks"):
        for path in (PROJECT / folder).rglob("*.py"):
            text = path.read_text(encoding="utf-8")
            may_read = ".accept_" in text or "decisions.survivor" in text
            if may_read and any(map(reads_a_flag, ast.walk(ast.parse(text)))):
                readers.add(str(path.relative_to(PROJECT)))
    assert readers == READERS.keys(), "Ask `Consent`, and give a new kind of loss a row in `LossKind`."


def test_only_the_losses_that_the_manual_lists_need_no_flag():
    """See "What each loss needs" in docs/reference/commands.md."""
    listed = {"LOST_HOST", "OTHER_HISTORY", "NEWER_WAL", "UNVERIFIED_VOTER"}
    listed |= {"DIVERGED_MEMBER", "REBUILD", "SERVING_MAJORITY", "CORRUPT_ALARM"}
    assert {kind.name for kind in LossKind if not kind.value.flags} == listed
