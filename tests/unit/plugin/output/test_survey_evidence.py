"""The evidence below the members table."""

from dataclasses import replace

from requorum.hosts.diagnosis.assessment.hosts import Assessment, DataStatus
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.recovery.run import Run
from requorum.plugin.output.alike import merge_alike
from requorum.plugin.output.layout import flatten
from requorum.plugin.screens.state import show_state
from tests.unit.builders import healthy, inventory, name, survey


def test_members_that_are_replaced_for_one_reason_share_a_paragraph(tmp_path):
    run = Run("recovery", inventory(), tmp_path, "r1", "ada@desk", 1, (), recovery="r1")
    run.survey = survey(healthy(0), healthy(1), healthy(2))
    proof = tuple(str(Assessment(name(n), DataStatus.OTHER_HISTORY, reason="It has other data.")) for n in (1, 2))
    run.diagnosis = replace(diagnose(run.inventory, run.survey), proof=proof)
    shown = flatten("\n".join(text for text, _ in show_state(run)))
    assert "etcd-1, etcd-2: The member has to be replaced." in shown
    assert shown.count("It has other data.") == 1


def test_members_at_different_points_of_a_crash_loop_share_a_paragraph():
    starting = "etcd is activating (start). It has ended like that 2 times in a row."
    waiting = "etcd is activating (auto-restart). It has ended like that 3 times in a row."
    assert merge_alike([("m0", starting), ("m2", waiting)]) == [("m0 (similar on m2)", starting)]
