"""What `requorum history` prints when Kubernetes' garbage collector has followed a deletion."""

import shlex
from collections.abc import Iterator
from pathlib import Path

import pytest

from requorum.common import invocation
from requorum.common.request import Request
from requorum.offline.salvage.advice import PathAdvice
from requorum.plugin.output.history import history_fields
from tests.unit.plugin.output.cascades import (
    CLAIM,
    DB,
    DEFINITION,
    OWNERS,
    POD,
    SECRET,
    SET,
    Script,
    deleted_definition,
)


@pytest.fixture(autouse=True)
def _typed() -> Iterator[None]:
    with invocation.remembering(Request(inventory="prod.yaml", typed=("requorum", "history"))):
        yield


def options(command: str, name: str = "--undelete") -> set[str]:
    words = shlex.split(command)
    return {words[at + 1].removeprefix("/registry/") for at, word in enumerate(words) if word == name}


@pytest.mark.parametrize("prefix", [b"", b"/registry/secrets/"])
def test_a_definition_includes_what_its_resources_own(prefix: bytes) -> None:
    script = deleted_definition()
    [found] = script.found(prefix)
    assert (found["first"] - 1, found["keys"]) == (script.before, 1 if prefix else len(OWNERS))
    assert options(found["undelete_command"]) == {DEFINITION, "x.io/dbs/", SET, SECRET, CLAIM}
    assert (found["possibly_related_keys"], found["wider_undelete_command"]) == (0, "")


@pytest.mark.parametrize("is_foreground", [False, True])
def test_an_owner_includes_its_dependents(is_foreground: bool) -> None:
    script = Script(OWNERS)
    if is_foreground:
        script.end(DB).idle().end(SET).idle().delete(SECRET, POD, CLAIM, SET, DB)
    else:
        script.delete(DB).idle().delete(SET).idle().delete(SECRET, POD, CLAIM)
    [found] = script.found()
    assert options(found["undelete_command"]) == {DB, SET, SECRET, CLAIM}
    assert found["undelete_command"].endswith(f"--from-revision {script.before}")
    assert f'The object "/registry/{DB}", with its dependents (5 keys)' in script.text()


def test_an_owner_that_is_alive_or_has_come_back_causes_nothing() -> None:
    script = Script(OWNERS).delete(SECRET).idle().delete(SET, CLAIM).put(SET, CLAIM).delete(CLAIM)
    assert [one["keys"] for one in script.found()] == [2, 1, 1]


def test_an_object_created_during_the_cascade_is_not_asked_for() -> None:
    script = Script({DB: "", SET: DB}).delete(DB)
    script.owners[CLAIM] = SET
    [found] = script.put(CLAIM).delete(SET, CLAIM).found()
    assert (found["keys"], options(found["undelete_command"])) == (3, {DB, SET})


def test_an_owned_namespace_and_what_it_owns_are_included() -> None:
    tenant, namespace, role = "x.io/tenants/a", "namespaces/shop", "clusterroles/shop"
    script = Script({tenant: "", namespace: tenant, SECRET: "", role: namespace})
    [found] = script.delete(tenant).end(namespace).delete(SECRET, namespace, role).found()
    assert options(found["undelete_command"]) == {tenant, role}
    assert options(found["undelete_command"], "--undelete-namespace") == {"shop"}


@pytest.mark.parametrize(("namespaces", "named"), [(1, 0), (20, 19), (300, 0)])
def test_a_large_cascade_has_a_short_command_that_matches_nothing_else(namespaces: int, named: int) -> None:
    owner, other = "x.io/tenants/a", "secrets/n0/s1-other"
    owned = [f"{kind}/n{at % namespaces}/s{at}" for kind in ("secrets", "configmaps") for at in range(300)]
    script = Script({owner: "", other: "", **dict.fromkeys(owned, owner)}).delete(owner, *owned).idle().delete(other)
    command = script.found()[0]["undelete_command"]
    prefixes, chosen = tuple(options(command)), options(command, "--undelete-namespace")
    assert len(command) < 1100
    assert len(chosen) == named
    exact = options(command, "--undelete-key")
    matched = {key for key in script.owners if key.startswith(prefixes) or key in exact or key.split("/")[1] in chosen}
    assert matched == {owner, *owned}


def test_encrypted_keys_of_the_same_time_and_namespace_are_named() -> None:
    elsewhere, later = "secrets/other/a", "secrets/shop/later"
    script = Script({**OWNERS, elsewhere: "", later: ""}, encrypted=(SECRET, elsewhere, later))
    found = script.delete(DB, SET, SECRET, elsewhere).idle(200).delete(later).found()[0]
    assert options(found["undelete_command"]) == {DB, SET}
    assert options(found["wider_undelete_command"]) == {DB, SET, SECRET}
    assert found["possibly_related_keys"] == 1
    assert f'1 other key, deleted at revision {script.before + 3}: "/registry/{SECRET}"' in script.text()


def test_an_encrypted_owner_may_have_caused_earlier_deletions() -> None:
    script = Script(OWNERS, encrypted=(DB,)).delete(SET, CLAIM, DB)
    command = script.found()[1]["wider_undelete_command"]
    assert options(command) == {DB, SET, CLAIM}
    assert command.endswith(f"--from-revision {script.before}")


@pytest.mark.parametrize(("prefix", "name"), [(b"", DB), (b"/registry/secrets/", SECRET)])
def test_the_read_command_names_the_object_and_not_every_key(prefix: bytes, name: str) -> None:
    script = Script(OWNERS).delete(DB, SET, SECRET, CLAIM)
    [found] = history_fields(script._reaches(), prefix, 10, None, PathAdvice([], [Path("data")]))["deletions"]
    assert found["get_command"] == f"requorum get data /registry/{name} --rev {script.before}"
