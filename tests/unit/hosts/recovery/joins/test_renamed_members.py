"""A member that a copy of its data has renamed has to announce itself again."""

from dataclasses import replace
from types import SimpleNamespace
from typing import cast

import pytest

from requorum.etcd.api.responses import Member
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.procedures.histories import HistoryRepair
from requorum.hosts.recovery.run import Run
from tests.unit.builders import client, emptied, healthy, member, name


def originals(first: Member, second_host: HostFacts) -> list[str]:
    listed = (first, member(1), member(2))
    reached = {one.name: one for one in (healthy(0, listed), second_host, healthy(2, listed))}
    fake = SimpleNamespace(reached=reached, current_diagnosis=SimpleNamespace(members=(name(0), name(2))))
    return HistoryRepair.originals(cast("Run", fake))


@pytest.mark.parametrize("listed", [replace(member(0), name="m1"), replace(member(0), client_urls=(client(1),))])
def test_a_renamed_member_is_found_after_the_copy_is_gone(listed: Member) -> None:
    assert originals(listed, emptied(1)) == [name(0)]


def test_a_copy_can_still_rename_its_original_after_the_survey() -> None:
    assert originals(member(0), replace(healthy(1), api=healthy(0).api)) == [name(0)]


@pytest.mark.parametrize("listed", [member(0), replace(member(0), name="before-an-edit")])
def test_other_members_are_left_running(listed: Member) -> None:
    assert originals(listed, emptied(1)) == []
