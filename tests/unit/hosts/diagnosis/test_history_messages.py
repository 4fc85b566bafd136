"""What the operator is told about separate histories and their loss. The comparison of the keys is a fake."""

from dataclasses import replace

import pytest

from requorum.common.decisions import UNDECIDED, Decisions
from requorum.etcd.storage.wal.conf_change import ConfChange
from requorum.etcd.survival.comparison import Shortfall
from requorum.hosts.diagnosis.assessment.capabilities import Capabilities
from requorum.hosts.diagnosis.assessment.histories import history_of
from requorum.hosts.diagnosis.assessment.selection import Selection, compare_histories, select_history
from tests.unit.builders import data, name, names, node, process, stopped, unit
from tests.unit.hosts.diagnosis.choices import keeping
from tests.unit.hosts.diagnosis.rivals import (
    OTHER,
    THIRD,
    at_rest,
    blank,
    damaged,
    fake_comparison,
    given,
    mixed_quorum,
    restored,
    select,
    serving,
    with_data,
)

CONFLICTING = ("ab", "acd", "acd")
CONTAINED = ("ab", "a", "a")


def described(selection):
    return "\n".join(selection.describe())


def rows(selection):
    """Return the cells of the table of histories, without its heading."""
    return [line.split() for line in described(selection).splitlines() if line.startswith("  ")][1:]


def choices(selection):
    return [line for line in described(selection).splitlines() if line.startswith(("- ", "Each choice"))]


# The table


def test_one_history_is_not_described_as_a_split():
    assert select(at_rest(0), at_rest(1)).describe() == ()


def test_the_table_lists_every_host_under_the_number_that_the_notes_use():
    used = with_data(at_rest(1, OTHER, revision=40), is_kubernetes=True, user_keys=("/registry/secrets/shop/db",))
    selection = select(serving(0), used, at_rest(2, OTHER, revision=30), keys=CONFLICTING)
    assert rows(selection) == [["1", name(0), "-", "yes", "50", "2"], ["2", name(1), "-", "no", "40", "3"], [name(2)]]
    assert "History 2: A user may have written to it: /registry/secrets/shop/db." in described(selection)


@pytest.mark.parametrize(
    ("other", "count"),
    [
        (serving(1, OTHER, revision=1), "0"),
        (serving(1, OTHER, revision=2), "-"),
        pytest.param(at_rest(1, OTHER, revision=1), "-", id="its WAL may have writes"),
    ],
)
def test_a_history_that_was_not_read_has_no_keys_only_if_it_serves_the_first_revision(other, count):
    assert rows(select(at_rest(0), other))[1][-1] == count


FORCED_REMOVAL = ConfChange(90, "remove", node(4), "", (), 2, forced=True)


@pytest.mark.parametrize(
    ("first", "origin"),
    [
        (replace(at_rest(1, OTHER), processes=(process(forced=True),)), "forced"),
        (at_rest(1, OTHER, changes=(FORCED_REMOVAL,)), "forced"),
        (restored(at_rest(1, OTHER)), "restored"),
    ],
)
def test_one_host_shows_the_origin_of_its_history(first, origin):
    other = history_of(first, at_rest(2, OTHER))
    assert rows(compare_histories(history_of(at_rest(0)), [other], None))[1][2] == origin


def test_a_copy_is_shown_as_copied():
    assert rows(select(serving(0), stopped(1, data(0))))[1][2] == "copied"


@pytest.mark.parametrize(
    ("found", "notes"),
    [
        ({"is_kubernetes": True, "is_bare_control_plane": True}, ["contains only what Kubernetes creates by itself."]),
        pytest.param({"is_kubernetes": True}, [], id="its WAL was not searched"),
        pytest.param({"user_keys": ("/service/leader",)}, [], id="it is not of Kubernetes"),
    ],
)
def test_a_note_on_kubernetes_needs_evidence(found, notes):
    text = described(select(at_rest(0), with_data(at_rest(1, OTHER), **found)))
    assert [line.removeprefix("History 2 ") for line in text.splitlines() if line.startswith("History")] == notes


# What each choice loses


def test_the_loss_of_each_choice_is_shown_once():
    assert choices(select(at_rest(0), at_rest(1, OTHER), keys=CONFLICTING)) == [
        f"- Keeping {name(0)} loses 2 keys that only {name(1)} has: c, d.",
        f"- Keeping {name(1)} loses 1 key that only {name(0)} has: b.",
    ]


def test_damaged_data_is_not_offered_as_a_choice():
    assert choices(select(at_rest(0), damaged(at_rest(1, OTHER)))) == [
        f"- Keeping {name(0)} may lose data of {name(1)}. Its keys were not compared."
    ]


def test_a_doubt_about_every_choice_is_stated_once():
    assert choices(select(at_rest(0), at_rest(1, OTHER))) == ["Each choice may lose data. Its keys were not compared."]


def test_a_doubt_does_not_hide_the_keys_that_are_known_to_be_lost():
    def compare(kept, other):
        return replace(fake_comparison(*CONFLICTING)(kept, other), doubt="Older revisions are compacted.")

    selection = select_history(given(), [at_rest(0), at_rest(1, OTHER)], Capabilities(compare=compare))
    assert f"2 keys that only {name(1)} has: c, d." in described(selection)


def test_different_doubts_are_all_stated():
    def compare(kept, other):
        return Shortfall(doubt=f"{kept.name} has compacted older revisions.")

    selection = select_history(given(), [at_rest(0), at_rest(1, OTHER)], Capabilities(compare=compare))
    for host in names(0, 1):
        assert f"{host} has compacted older revisions." in described(selection)


# The refusal


@pytest.mark.parametrize("flags", [UNDECIDED, Decisions(survivor=name(1))], ids=str)
def test_the_history_with_every_write_is_recommended_whichever_is_named(flags):
    (problem,) = select(at_rest(0), serving(1, OTHER), keys=CONTAINED, flags=flags).problems
    assert f"The recommended survivor is {name(0)}. It has every write of the others." in problem.remedy


def test_a_named_member_of_the_recommended_history_is_recommended():
    hosts = [at_rest(0, revision=40), at_rest(1, OTHER), at_rest(2, OTHER)]
    (problem,) = select(*hosts, keys=CONFLICTING, flags=Decisions(survivor=name(2))).problems
    assert f"The recommended survivor is {name(2)}." in problem.remedy


def test_a_refusal_says_whose_writes_the_recommended_survivor_lacks():
    (problem,) = select(at_rest(0, revision=60), at_rest(1, OTHER), keys=CONFLICTING).problems
    assert "Only one history can be kept." in problem.summary
    assert f"The data on {name(1)} has, or may have, writes that {name(0)} lacks." in problem.summary
    assert f"The recommended survivor is {name(0)}." in problem.remedy


def test_a_refusal_claims_no_loss_and_no_unrelated_cluster_without_one():
    (problem,) = select(at_rest(0), serving(1, OTHER), keys=CONTAINED).problems
    assert "lacks" not in problem.summary
    assert "in common" not in problem.summary
    assert "two clusters of yours" not in problem.remedy


RESTARTING = replace(at_rest(0), unit=unit("activating/auto-restart"))
STARTED_BY_HAND = replace(at_rest(0), processes=(process(),))


@pytest.mark.parametrize(
    ("kept", "others", "is_exposed"),
    [
        (RESTARTING, [serving(1, OTHER)], True),
        (STARTED_BY_HAND, [serving(1, OTHER)], True),
        (STARTED_BY_HAND, [serving(1, OTHER), at_rest(2, THIRD)], True),
        (STARTED_BY_HAND, [at_rest(1, OTHER)], False),
        (at_rest(0), [serving(1, OTHER)], False),
    ],
)
def test_a_running_member_without_a_quorum_is_exposed_to_the_leader_of_another_history(kept, others, is_exposed):
    (problem,) = select(kept, *others, flags=Decisions(survivor=name(0))).problems
    assert (f"Decide soon: etcd is running on {name(0)}" in problem.remedy) == is_exposed


# The loss that the operator confirms

NOTHING_LOST = "The survivor has every write that is on {}."
ACCEPTED = "Any write that is only on {} is lost, as `--accept-loss` allows. It stays in the backups."
NEVER_WRITTEN = "The other cluster on {} is discarded. No user has written to it."


@pytest.mark.parametrize(
    ("others", "flags", "expected"),
    [
        pytest.param([at_rest(1, OTHER)], keeping(0), NOTHING_LOST, id="stopped"),
        pytest.param([serving(1, OTHER), at_rest(2, THIRD)], keeping(0), ACCEPTED, id="clients can still write"),
        pytest.param([blank(1, OTHER)], UNDECIDED, NEVER_WRITTEN, id="empty"),
        pytest.param([blank(1, OTHER), at_rest(2, THIRD)], UNDECIDED, NOTHING_LOST, id="only one is empty"),
    ],
)
def test_the_loss_of_contained_histories(others, flags, expected):
    selection = select(at_rest(0), *others, keys=CONTAINED, flags=flags)
    assert selection.describe_loss(given(flags)) == expected.format(", ".join(facts.name for facts in others))


def test_data_that_is_no_longer_compared_is_not_called_contained_or_empty():
    """A resumed run forgets `--accept-loss` if the data on any host has grown, but the loss remains."""
    selection = Selection(history_of(at_rest(0)), settled=(at_rest(1, OTHER),))
    assert selection.describe_loss(given(keeping(0))) == ACCEPTED.format(name(1))
    assert selection.describe_loss(given()) == f"The data on {name(1)} is discarded. It stays in the backups."


def test_the_loss_names_a_survivor_that_serves_with_the_discarded_cluster():
    selection = select(*mixed_quorum(), flags=keeping(0))
    assert f"{name(0)} is serving with that cluster" in selection.describe_loss(given(keeping(0)))
