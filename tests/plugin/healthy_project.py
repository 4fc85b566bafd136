"""A survey of a healthy cluster, and steps with preconditions, for the small project."""

SURVEY = """
from tests.unit import builders


def healthy_survey(run, **_):
    fake_survey(run)
    run.survey = {name: replace(builders.healthy(number), name=name) for number, name in enumerate("abc")}
    run.diagnosis = replace(run.diagnosis, members=("a", "b", "c"), others=(), joiners=())


inspection.examine = healthy_survey
"""

STEPS = """
import os

from requorum.api import ACTS, LOST, QUORUM, Role, action, needs_lost_quorum, note, precondition, skip, step


@step(50, "Pairs", on=Role.JOINERS, when=ACTS, parallel=True)
def test_pairs(target, cluster):
    note(f"It would join {cluster.survivor.name}.")
    note("It has an old clock.")
    with precondition("it reaches the survivor", otherwise="Open the port."):
        assert f"{target} {cluster.survivor.name}" not in os.environ["FAULTS"], "It is blocked."


@step(51, "Outage", on=Role.SURVIVOR, when=LOST)
def test_outage(target, cluster):
    with precondition("it is stopped", after=30):
        assert False
    with precondition("no client is connected"):
        needs_lost_quorum()
        assert False
    with precondition("quorum is still lost"):
        again = cluster.member(target).data
    with precondition("nothing has come back"):
        assert again
    with precondition("it is the survivor"):
        assert cluster.survivor.name == target


@step(52, "Only with quorum", on=Role.OTHERS, when=QUORUM)
def test_degraded(target, cluster):
    with precondition("two members remain"):
        assert set(cluster.diagnosis.members) == set("abc") - {target}


@step(53, "Only an action", on=Role.AFFECTED, when=ACTS)
def test_only_action():
    with action("fail"):
        raise SystemExit


@step(54, "Stale", on=Role.STALE_MEMBERS, when=ACTS)
def test_stale():
    raise SystemExit


@step(55, "Unreadable", on=Role.SURVIVOR, when=LOST)
def test_unreadable():
    with precondition("it has a lease"):
        skip("no permission")
"""
