"""What `requorum history` prints."""

from collections.abc import Iterator
from dataclasses import replace

import pytest

from requorum import cli
from requorum.common import invocation
from requorum.common.request import Request
from requorum.etcd.storage.timeline import Termination
from requorum.offline.salvage.advice import RECOVERY
from requorum.offline.salvage.bases import Base
from requorum.offline.salvage.findings import offer
from requorum.plugin.output.history import describe_history, history_fields
from tests.unit.etcd.request_writer import deletion, grant, put, revoke
from tests.unit.plugin.output.reaches import reach


@pytest.fixture(autouse=True)
def _typed() -> Iterator[None]:
    with invocation.remembering(Request(inventory="prod.yaml", typed=("requorum", "history"))):
        yield


@pytest.mark.parametrize("key", [b"requorum/probe", b"requorum/probe/etcd-0"])
def test_requorums_own_test_key_is_no_deletion_to_undo(key: bytes) -> None:
    assert "No key was deleted" in describe_history([reach(put(key, b"x"), deletion(key))], b"", 10)


def test_the_largest_request_comes_first_with_its_command() -> None:
    leased = [grant(7), *(put(b"%d" % number, lease=7) for number in range(3)), revoke(7)]
    puts = [put(key, b"hunter2") for key in (b"/app/a", b"/app/b", b"z")]
    invocation.remember(replace(invocation.current(), restore="old one.db"))
    text = describe_history([reach(*puts, deletion(b"/app/", b"/app0"), deletion(b"z"), *leased)], b"", 1)
    assert "Revisions 1 to 10 can be restored." in text
    assert (
        'deleted   2 keys with the prefix "/app/" at revision 5.\n'
        "undelete  requorum recover -i prod.yaml --undelete /app/ --from-revision 4 --from-backup 'old one.db'\n"
        "undo      requorum recover -i prod.yaml --restore 'old one.db' --to-revision 4 --accept-loss\n"
    ) in text
    assert "1 of 3 deletions" in text
    assert "hunter2" not in text


@pytest.mark.parametrize(
    ("key", "option"),
    [(b"/registry/namespaces/shop", "--undelete-namespace shop"), (b"-a b\n", "'--undelete=-a b'"), (b"\0", "")],
)
def test_an_undelete_is_offered_if_it_can_be_typed(key: bytes, option: str) -> None:
    terminating = put(key, b'{"metadata": {"deletionTimestamp": "now"}}')
    text = describe_history([reach(put(key), *[terminating] * (b"shop" in key), deletion(key))], b"", 10)
    assert f"prod.yaml {option} --from-revision 2" in text if option else "undelete" not in text


USERS = [put(b"/t/" + name) for name in (b"u1", b"u12", b"u2", b"v")]
PAUSE = [put(b"other")] * 30


@pytest.mark.parametrize(
    ("deletions", "options"),
    [
        ([deletion(b"/t/u1"), *PAUSE, deletion(b"/t/u12")], "--undelete-key /t/u1"),
        ([deletion(b"/t/u1")], "--undelete-key /t/u1"),
        (
            [deletion(b"/t/u1"), deletion(b"/t/u2"), *PAUSE, deletion(b"/t/u12")],
            "--undelete /t/u2 --undelete-key /t/u1",
        ),
        ([deletion(b"/t/u12", b"/t/w"), deletion(b"/t/u1")], "--undelete /t/u12 --undelete /t/u2 --undelete /t/v"),
        ([deletion(b"/t/", b"/t0"), put(b"/t/v"), deletion(b"/t/v")], "--undelete /t/u"),
        ([deletion(b"/t/", b"/t0"), put(b"/t/new"), deletion(b"/t/new")], "--undelete /t/"),
        ([deletion(b"/t/v"), put(b"/t/v"), deletion(b"/t/v")], ""),
    ],
    ids=["revoked later", "may be revoked", "burst", "range", "deleted again", "newer key", "nothing left"],
)
def test_the_command_undoes_one_deletion_alone(deletions: list[bytes], options: str) -> None:
    listed = history_fields([reach(*USERS, *deletions)], b"", 10, None, RECOVERY)["deletions"]
    [command] = [entry["undelete_command"] for entry in listed if entry["first"] == 6]
    assert command == (options and f"requorum recover -i prod.yaml {options} --from-revision 5")


def test_a_key_that_cannot_be_typed_is_not_widened_to_another_deletion() -> None:
    requests = [put(b"a\0"), put(b"ab"), deletion(b"a\0"), *PAUSE, deletion(b"ab")]
    listed = history_fields([reach(*requests)], b"", 10, None, RECOVERY)["deletions"]
    assert [bool(entry["undelete_command"]) for entry in listed] == [True, False]


def test_a_key_cannot_forge_a_line_or_control_the_terminal() -> None:
    key = 'é"\nundo  x\x1b[2J\u202e'.encode() + b"\xff"
    text = describe_history([reach(put(key), deletion(key))], b"", 10)
    assert r'The key "é\"\nundo  x\x1b[2J\u202e\xff" at revision 3.' in text


def test_no_command_is_given_for_a_deletion_that_began_before_the_base() -> None:
    found = reach(put(b"a"))
    timeline = replace(
        found.timeline, first_revision=9, base_revision=9, terminations=(Termination(8, b"/registry/namespaces/shop"),)
    )
    text = describe_history([replace(found, timeline=timeline)], b"", 10)
    assert "had already begun" in text
    assert "--to-revision" not in text


def test_a_revision_of_the_present_history_is_not_offered_for_a_former_one() -> None:
    former = reach(put(b"/a/x"), deletion(b"/a/x"), put(b"/b/x"), deletion(b"/b/x"), is_current=False)
    text = describe_history([former, reach(put(b"c"))], b"", 10)
    assert ("/a/x" in text, "/b/x" in text) == (True, True)
    assert "A newer history has revision 2 too" in text
    assert ("--to-revision 2" in text, "prod.yaml --to-revision 4" in text) == (False, True)
    assert "are not listed" not in text
    assert "are not listed" in describe_history([former], b"", 10)


def test_a_refusal_offers_no_bare_number_that_means_another_history() -> None:
    present, former = reach(put(b"a"), put(b"b")), reach(put(b"c"), is_current=False)
    assert "--to-revision 2" not in offer([present, former], None, None, 9)
    former = replace(former, selector=Base("old.db", revision=2))
    assert "--restore old.db --to-revision 2" in offer([present, former], None, None, 9)


@pytest.mark.parametrize("options", ["", "-i a -i b", "-i a --limit 0", "-i a --restore="])
def test_wrong_options_exit_with_4(options: str) -> None:
    with pytest.raises(SystemExit, match="4"):
        cli.main(["history", *options.split()])


def test_the_request_that_made_the_cluster_is_not_offered_again() -> None:
    found = replace(reach(put(b"a"), deletion(b"a")), base=Base("after.db"))
    assert "prod.yaml --restore after.db --to-revision 2" in describe_history([found], b"", 10, repeated=2)
    assert "prod.yaml --to-revision 2" in describe_history([found], b"", 10, repeated=3)
