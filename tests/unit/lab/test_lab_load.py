"""The load records every write, and hides neither a client that is stuck nor one that has crashed."""

import itertools
from unittest.mock import Mock

import pytest

from lab import LabError, api_writer, kubernetes, statefulset
from lab.load import Load
from lab.writer import Write


def client(name, revisions, closed=None):
    try:
        for number, revision in enumerate(revisions):
            yield Write(f"/{name}/{number}", "value", revision, name, "" if revision else "refused")
    finally:
        if closed is not None:
            closed.append(name)


def test_every_write_is_recorded_and_the_client_is_closed():
    closed = []
    revisions = itertools.chain([None, 7, None], itertools.count(8))
    with Load([client("a", revisions, closed)], pause=0.001, warm_up=3) as load:
        assert [write.revision for write in load.acknowledged[:3]] == [7, 8, 9]
    assert closed == ["a"]
    assert [(write.key, write.error) for write in load.failed] == [("/a/0", "refused"), ("/a/2", "refused")]
    assert all(first.began <= first.ended < second.began for first, second in itertools.pairwise(load.writes))


def test_one_client_does_not_make_up_for_another():
    with Load([client("a", itertools.count(1)), client("b", itertools.repeat(None))], pause=0.001) as load:
        load.wait_for(3)
        with pytest.raises(LabError, match="of each client"):
            load.wait_for_each(1, within=0.1)


def test_failed_writes_do_not_end_a_wait():
    with Load([client("a", itertools.repeat(None))], pause=0.001) as load, pytest.raises(LabError, match="timed out"):
        load.wait_for(1, within=0.1)


def test_a_failed_write_is_followed_by_its_own_pause():
    with Load([client("a", [None, None, 5, 6])], pause=600, pause_after_error=0, warm_up=1) as load:
        pass
    assert [write.revision for write in load.writes] == [None, None, 5]


@pytest.mark.parametrize("warm_up", [0, 1])
def test_a_crash_of_a_client_reaches_the_test_and_stops_the_others(warm_up):
    closed = []
    clients = [client("a", itertools.count(1), closed), client("b", map(int, ["no number"]))]
    with pytest.raises(ValueError, match="no number"), Load(clients, pause=0.001, warm_up=warm_up):
        pass
    assert closed == ["a"]


def test_the_client_of_a_statefulset_moves_on_after_a_failure():
    first, third = Mock(address="first"), Mock(address="third")
    first.put.side_effect = [5, LabError("no leader")]
    third.put.side_effect = itertools.count(6)
    etcd = Mock(members=range(3))
    etcd.client.side_effect = [first, LabError("no address"), third]
    with statefulset.writing(etcd) as load:
        load.wait_for(2)
    assert [write.error for write in load.failed] == ["no leader", "no address"]
    assert [write.endpoint for write in load.acknowledged[:2]] == ["first", "third"]
    assert (first.close.call_count, third.close.call_count) == (1, 1)
    etcd.read_all.return_value = {}
    assert len(statefulset.find_lost_writes(etcd, load)) == 3 * len(load.acknowledged)


def test_only_acknowledged_config_maps_are_expected(monkeypatch):
    api = Mock()
    api.create_config_map.side_effect = itertools.chain([LabError("not ready")], itertools.count(40))
    monkeypatch.setattr(kubernetes, "api", Mock(return_value=api))
    with api_writer.load(Mock(), Mock(), at_least=1) as objects:
        pass
    _, *accepted = [call.args for call in api.create_config_map.call_args_list]
    assert accepted
    assert objects == {name: (value, version) for version, (name, value) in enumerate(accepted, 40)}
