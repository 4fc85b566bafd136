"""The CORRUPT alarm in a cluster without quorum. The hosts are fakes."""

import pytest

from requorum.common.decisions import Decisions
from requorum.etcd.storage.key_digests import KeyDigests
from requorum.hosts.facts.host import HostFacts
from tests.unit.builders import name
from tests.unit.hosts.diagnosis.generated import adapter
from tests.unit.hosts.diagnosis.generated.fakes import FakeHosts

recover = adapter.recover.__wrapped__  # The cache does not know what these tests replace.


@pytest.mark.parametrize("wrong", range(3))
def test_a_member_of_the_agreeing_majority_is_recommended(wrong: int, monkeypatch: pytest.MonkeyPatch) -> None:
    read = FakeHosts.keys

    def fake_keys(hosts: FakeHosts, facts: HostFacts, revision: int) -> KeyDigests:
        found = read(hosts, facts, revision)
        changed = {min(found.values): b"wrong"} if facts.name == name(wrong) else {}
        return KeyDigests(found.revision, {**found.values, **changed})

    monkeypatch.setattr(FakeHosts, "keys", fake_keys)
    state = "current:stopped current:stopped current:stopped CORRUPT"
    asked = recover(state).asked
    assert asked.survivor in {name(n) for n in range(3) if n != wrong}
    assert recover(state, asked).forces


@pytest.mark.parametrize("state", ["current empty empty CORRUPT", "current:stopped CORRUPT"])
def test_the_alarm_needs_a_chosen_survivor(state: str) -> None:
    chosen = Decisions(survivor=name(0))
    assert recover(state).codes == ("alarm-corrupt",)
    assert recover(state, chosen).acts
