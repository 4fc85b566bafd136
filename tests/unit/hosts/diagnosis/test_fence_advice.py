"""When an emptied voter counts as stopped, and how the operator is told to stop it."""

from dataclasses import replace

import pytest

from requorum.hosts.diagnosis.keep_stopped import emptied_voter_problems, fence_advice
from tests.unit.builders import STOPPED, emptied, process, unit
from tests.unit.hosts.diagnosis.hazards.deleted_files import gone


@pytest.mark.parametrize(("state", "can_vote"), [(STOPPED, False), ("activating/auto-restart", True)])
def test_a_disabled_unit_that_is_between_two_restarts_does_not_stay_stopped(state, can_vote):
    voter = replace(emptied(1), unit=unit(state, file_state="disabled"), processes=())
    assert bool(emptied_voter_problems([voter])) == can_vote


def test_a_process_with_the_only_copy_of_its_data_is_not_to_be_stopped():
    assert fence_advice(gone(0), "Now", "requorum recover --fence").startswith("Do not stop it")


def test_a_fence_is_not_offered_for_a_process_without_a_unit():
    outside = replace(emptied(1), unit=unit(STOPPED, load="not-found"), processes=(process(),))
    text = fence_advice(outside, "Now", "requorum recover --fence")
    assert "cannot fence" in text
    assert "--fence" not in text
