"""Membership changes: their scripts against a fake etcdctl, and their simulated effect on the facts."""

from dataclasses import replace
from pathlib import Path

import pytest

from requorum.hosts import operations
from requorum.hosts.changes.membership import AddMember, PromoteMember, RemoveMember, UpdatePeerUrls
from requorum.run.change import Change, ChangeFailedError
from tests.unit.builders import client, conf, facts, healthy, healthy_api, machine, member, members, name, node, peer
from tests.unit.local_shell import LocalShell, stand_in

HOST = name(0)
LINE = "{id:x}, {state}, {name}, {peer}, {client}, {learner}\n"


def line(n: int, *, started: bool = True, learner: bool = False) -> str:
    """Return a line of `etcdctl member list` in 3.4."""
    return LINE.format(
        id=node(n), state="started" if started else "unstarted", name=f"m{n}" if started else "", peer=peer(n),
        client=client(n) if started else "", learner=str(learner).lower(),
    )  # fmt: skip


def etcdctl(directory: Path, script: str, *listed: str) -> LocalShell:
    """Return a host whose etcdctl prints the file `list` for `member list`, and runs `script` for other `member` commands."""
    (directory / "list").write_text("".join(listed))
    (directory / "asked").touch()
    stand_in(
        directory / "bin", "etcdctl",
        f"""cd {directory}; [ "$ETCDCTL_API" = 3 ] || exit 9
while [ "$1" != member ]; do shift; done
[ "$2" = list ] && {{ cat list; exit; }}
echo "$*" >> asked; n=$(wc -l < asked)
{script}""",
    )  # fmt: skip
    stand_in(directory / "bin", "timeout", f"[ ! -e {directory}/down ]")  # every port is open unless this file exists
    return LocalShell(directory / "bin")


def asked(directory: Path) -> list[str]:
    return (directory / "asked").read_text().splitlines()


@pytest.mark.parametrize("learner", [True, False])
def test_add(tmp_path: Path, learner: bool) -> None:
    added = line(1, started=False, learner=learner).strip()
    shell = etcdctl(tmp_path, f"echo '{added}' >> list", line(0))
    change = AddMember(HOST, "m1", (peer(1),), learner)
    assert change.do(shell)
    assert not change.do(shell)
    flag = "--learner " if learner else ""
    assert asked(tmp_path) == [f"member add m1 {flag}--peer-urls={peer(1)}"]
    assert change.describe() == f"etcdctl member add m1 {flag}--peer-urls={peer(1)}"


def test_a_member_with_two_peer_urls_is_found_in_any_order(tmp_path: Path) -> None:
    """etcd lists them sorted, whatever their configured order."""
    configured, listed = "https://10.0.0.9:2380,https://10.0.0.11:2380", "https://10.0.0.11:2380,https://10.0.0.9:2380"
    joiner = facts(1, conf=conf(1, ETCD_INITIAL_ADVERTISE_PEER_URLS=configured))
    [change] = operations.membership.add_learner(healthy(0, members(0)), joiner, [])
    added = LINE.format(id=node(1), state="unstarted", name="", peer=listed, client="", learner="true").strip()
    shell = etcdctl(tmp_path, f"echo '{added}' >> list", line(0))
    assert change.do(shell)
    assert not change.do(shell)
    assert asked(tmp_path) == [f"member add m1 --learner --peer-urls={listed}"]


@pytest.mark.parametrize("refusal", ["unhealthy cluster", "not enough started members", "too many learner members"])
def test_add_retries_after_a_transient_refusal(tmp_path: Path, refusal: str) -> None:
    added = line(1, started=False, learner=True).strip()
    refuse = f"[ $n -gt 2 ] || {{ echo 'Error: etcdserver: {refusal} in cluster' >&2; exit 1; }}"
    shell = etcdctl(tmp_path, f"{refuse}\necho '{added}' >> list", line(0))
    assert AddMember(HOST, "m1", (peer(1),)).do(shell)
    assert len(asked(tmp_path)) == 3


def test_add_reports_any_other_refusal_at_once(tmp_path: Path) -> None:
    shell = etcdctl(tmp_path, "echo 'Error: Peer URLs already exists' >&2; exit 1", line(0))
    with pytest.raises(ChangeFailedError, match="Peer URLs already exists"):
        AddMember(HOST, "m1", (peer(1),)).do(shell)
    assert len(asked(tmp_path)) == 1


def test_add_is_not_repeated_if_only_its_response_was_lost(tmp_path: Path) -> None:
    """The proposal was applied, but the command timed out."""
    added = line(1, started=False, learner=True).strip()
    shell = etcdctl(tmp_path, f"echo '{added}' >> list; echo 'context deadline exceeded' >&2; exit 1", line(0))
    assert AddMember(HOST, "m1", (peer(1),)).do(shell)
    assert len(asked(tmp_path)) == 1


def test_a_peer_url_does_not_match_by_prefix(tmp_path: Path) -> None:
    longer = line(0).replace(peer(0), peer(1) + "0")
    added = line(1, started=False, learner=True).strip()
    shell = etcdctl(tmp_path, f"echo '{added}' >> list", longer)
    assert AddMember(HOST, "m1", (peer(1),)).do(shell)


def test_promote_waits_until_the_learner_has_caught_up(tmp_path: Path) -> None:
    refuse = "[ $n -gt 3 ] || { echo 'can only promote a learner member which is in sync with leader' >&2; exit 1; }"
    shell = etcdctl(tmp_path, f"{refuse}\nsed -i 's/true$/false/' list", line(0), line(1, learner=True))
    change = PromoteMember(HOST, "m1", (peer(1),))
    assert change.do(shell)
    assert not change.do(shell)
    assert set(asked(tmp_path)) == {f"member promote {node(1):x}"}


def test_a_learner_that_died_after_verification_is_not_promoted(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """etcd itself would promote it."""
    monkeypatch.setattr(PromoteMember, "seconds", 1)
    shell = etcdctl(tmp_path, "exit 0", line(0), line(1, learner=True))
    (tmp_path / "down").touch()
    with pytest.raises(ChangeFailedError, match="the learner is not listening"):
        PromoteMember(HOST, "m1", (peer(1),)).do(shell)
    assert asked(tmp_path) == []


def test_promoting_an_unknown_member_fails(tmp_path: Path) -> None:
    with pytest.raises(ChangeFailedError, match="no member has the peer URL"):
        PromoteMember(HOST, "m1", (peer(1),)).do(etcdctl(tmp_path, "exit 1", line(0)))
    assert asked(tmp_path) == []


def test_remove(tmp_path: Path) -> None:
    shell = etcdctl(tmp_path, 'sed -i "/^$3,/d" list', line(0), line(1))
    change = RemoveMember(HOST, "m1", (peer(1),), node(1))
    assert change.do(shell)
    assert not change.do(shell)
    assert asked(tmp_path) == [f"member remove {node(1):x}"]


def test_remove_fails_if_the_member_list_cannot_be_read(tmp_path: Path) -> None:
    """A missing list does not show that the member is gone."""
    shell = LocalShell(stand_in(tmp_path / "bin", "etcdctl", "echo 'context deadline exceeded' >&2; exit 1"))
    with pytest.raises(ChangeFailedError, match="context deadline exceeded"):
        RemoveMember(HOST, "m1", (peer(1),), node(1)).do(shell)


def test_update_peer_urls(tmp_path: Path) -> None:
    shell = etcdctl(
        tmp_path, f"sed -i 's|http://localhost:2380|{peer(0)}|' list", line(0).replace(peer(0), "http://localhost:2380")
    )
    change = UpdatePeerUrls(HOST, "m0", (peer(0),), node(0))
    assert change.do(shell)
    assert not change.do(shell)
    assert asked(tmp_path) == [f"member update {node(0):x} --peer-urls={peer(0)}"]


def test_several_peer_urls_are_one_list(tmp_path: Path) -> None:
    both = (peer(0), "https://192.0.2.1:2380")
    shell = etcdctl(tmp_path, "exit 1", line(0).replace(peer(0), ",".join(both)))
    assert not UpdatePeerUrls(HOST, "m0", both, node(0)).do(shell)


ALONE = healthy(0, members(0))
WITH_LEARNER = healthy(0, (member(0), member(1, learner=True)))


@pytest.mark.parametrize(
    ("change", "before", "after"),
    [
        (RemoveMember(HOST, "m1", (peer(1),), node(1)), healthy(0, members(0, 1)), ALONE),
        (RemoveMember(HOST, "m1", (peer(1),), node(1)), ALONE, ALONE),
        (PromoteMember(HOST, "m1", (peer(1),)), WITH_LEARNER, healthy(0, members(0, 1))),
        (UpdatePeerUrls(HOST, "m0", (peer(5),), node(0)), ALONE, None),
        (AddMember(HOST, "m0", (peer(0),)), ALONE, ALONE),
    ],
)
def test_after(change: Change, before: object, after: object) -> None:
    found = change.after(before)  # type: ignore[arg-type]
    assert change.after(found) == found
    if after is not None:
        assert found.api.members == after.api.members  # type: ignore[attr-defined]


def test_after_add_there_is_a_member_without_an_id() -> None:
    added = AddMember(HOST, "m1", (peer(1),)).after(ALONE).members[-1]
    assert (added.id, added.name, added.peer_urls, added.client_urls, added.is_learner) == (
        0,
        "m1",
        (peer(1),),
        (),
        True,
    )


def test_after_update_the_member_has_the_urls() -> None:
    found = UpdatePeerUrls(HOST, "m0", (peer(5),), node(0)).after(ALONE)
    assert found.members[0].peer_urls == (peer(5),)


def test_an_unknown_member_list_stays_unknown_in_a_plan() -> None:
    deaf = facts(0)
    for change in (AddMember(HOST, "m1", (peer(1),)), RemoveMember(HOST, "m1", (peer(1),), 1)):
        assert change.after(deaf) == deaf
    assert healthy_api(0, members(0)).is_healthy


@pytest.mark.parametrize(("version", "learners"), [("3.3.25", 0), ("3.4.13", 0), ("3.4.14", 1), ("3.5.0", 1), ("", 0)])
def test_no_learner_is_added_if_the_wal_could_not_be_forced_later(version: str, learners: int) -> None:
    """etcd issue 12285: etcd would crash in a join rollback or in the next recovery."""
    through = replace(healthy(0, members(0)), machine=machine(0, etcd_version=version))
    through = replace(through, api=replace(through.api, status=None))
    assert len(operations.membership.add_learner(through, facts(1), [])) == learners
    assert len(operations.membership.add_voter(through, facts(1), [])) == 1 - learners


def test_a_removal_waits_while_a_voter_has_just_joined(tmp_path: Path) -> None:
    refuse = "[ $n -gt 3 ] || { echo 'etcdserver: unhealthy cluster' >&2; exit 1; }"
    shell = etcdctl(tmp_path, f'{refuse}\nsed -i "/^$3,/d" list', line(0), line(1))
    assert RemoveMember(HOST, "m1", (peer(1),), node(1)).do(shell)
    assert len(asked(tmp_path)) == 4
