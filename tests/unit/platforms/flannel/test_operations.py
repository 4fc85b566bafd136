"""Flannel: what is to be edited and restarted, what is owed, which leases are gone, and how a restart is proven."""

from __future__ import annotations

import hashlib
import json
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from requorum.changes import Change, EditFile, RemoveFile, WriteFile
from requorum.diagnosis import endpoints
from requorum.diagnosis.health import check_no_leftovers
from requorum.diagnosis.rollback import rollback_actions
from requorum.diagnosis.verdict import Verdict, diagnose
from requorum.engine.describe import describe_host
from requorum.engine.run import Run
from requorum.facts.host import HostFacts, MissingFactError
from requorum.operations.marker import marker_for
from requorum.platforms.flannel import config
from requorum.platforms.flannel import facts as flannel_facts
from requorum.platforms.flannel.changes import RestartFlannel
from requorum.platforms.flannel.config import FlanneldConf
from requorum.platforms.flannel.facts import (
    LEASES,
    NO_API,
    NO_NETWORK,
    ORIGINAL,
    RESTART_PENDING,
    SERVED,
    UNKNOWN,
    Flannel,
    Lease,
)
from requorum.platforms.flannel.operations import (
    remove_original,
    remove_saved_leases,
    restart,
    roll_back,
    set_endpoints,
    was_edited_externally,
)
from tests.unit.builders import healthy, inventory, mark, members, name, names, silent, survey
from tests.unit.local_shell import LocalShell, stand_in

URLS = {name(n): f"https://10.0.0.{10 + n}:2379" for n in range(3)}
MINE = Lease("10.1.5.0-24", "10.0.0.10", "2026-11-30T01:00:00.5Z")
OTHER = Lease("10.1.7.0-24", "10.0.0.11", "2026-11-29T01:00:00Z")


def text(*order: int, quote: str = '"') -> str:
    urls = ",".join(f"https://{name(n)}:2379" for n in order)
    return f"# mine\nFLANNEL_ETCD_ENDPOINTS={quote}{urls}{quote}\nFLANNEL_ETCD_PREFIX=/net\n# the end"


def conf(said: str) -> FlanneldConf:
    found = config.parse(said)
    assert found is not None
    return found


def on(n: int, said: str, *, found: str = "", **more: object) -> HostFacts:
    """A healthy member with a flanneld that has this configuration."""
    was = conf(found) if found else None
    return replace(healthy(n), flannel=Flannel(conf(said), was, **more))  # type: ignore[arg-type]


KNOWN = endpoints.host_addresses(inventory(), survey(*(on(n, text(0, 1, 2)) for n in range(3))))


def believed(facts: HostFacts, changes: list[Change]) -> HostFacts:
    for change in changes:
        facts = change.after(facts)
    return facts


# The fact


def printed(said: str, *, found: str = "", kept: str = "", keys: str = "", notes: str = "") -> str:
    """What COMMAND prints."""
    head = f"ActiveState=active\nUnitFileState=enabled\nJob=0\n{notes}"
    digest = hashlib.sha256(said.encode()).hexdigest()
    parts = [f"--- requorum: notes ---\n{head}sum={digest}  -\n--- requorum: configuration ---\n{said}"]
    parts += [f"\n--- requorum: {one} ---\n{had}" for one, had in (("found", found), ("leases", kept), ("keys", keys))]
    return "".join(parts)


def keys(*leases: Lease, network: bool = True) -> str:
    """What etcd says of everything below Flannel's prefix."""
    nodes: list[dict[str, object]] = [
        {"key": f"/net/subnets/{one.subnet}", "value": json.dumps({"PublicIP": one.address}), "expiration": one.ends}
        for one in leases
    ]
    below: list[dict[str, object]] = [{"key": "/net/subnets", "dir": True, "nodes": nodes}] if nodes else []
    below += [{"key": "/net/config", "value": "{}"}] if network else []
    return json.dumps({"action": "get", "node": {"key": "/net", "dir": True, "nodes": below}})


def test_a_host_without_the_file_has_no_flannel() -> None:
    assert flannel_facts.parse("") is None
    assert flannel_facts.COMMAND.startswith(f"#: Flannel\n[ -e {config.PATH} ] || exit 0\n")
    assert flannel_facts.parse(printed("FLANNEL_OPTIONS=--kube-subnet-mgr\n")) is None


@pytest.mark.parametrize("said", [text(0, 1, 2), text(0) + "\n", text(1, quote="").replace("\n", "\r\n")])
def test_what_is_read(said: str) -> None:
    found = flannel_facts.parse(printed(said, notes="missing=curl\n"))
    assert found == Flannel(conf(said), missing=("curl",))
    noted = printed(
        said, found=text(0, 1, 2), kept=flannel_facts.kept_text([MINE]), keys=keys(OTHER, MINE), notes="owes=yes\n"
    )
    found = flannel_facts.parse(noted)
    assert found == Flannel(conf(said), conf(text(0, 1, 2)), (MINE,), True, keys=SERVED, leases=(MINE, OTHER))


@pytest.mark.parametrize(("noted", "old"), [(False, False), (True, False), (True, True)])
def test_the_command_says_what_is_parsed(tmp_path: Path, noted: bool, old: bool) -> None:
    """Under bash, with its own member asked by etcd's own certificates."""
    said = text(0, 1, 2).replace("_PREFIX=/net", "_KEY=net/" if old else "_PREFIX=/net")
    places = {config.PATH: said, "/etc/etcd/etcd.conf": "ETCD_ADVERTISE_CLIENT_URLS=https://a:1,https://b:2\n"
              "ETCD_TRUSTED_CA_FILE=/ca\nETCD_PEER_CERT_FILE=/crt\nETCD_PEER_KEY_FILE=/key\n"}  # fmt: skip
    if noted:
        places |= {ORIGINAL: text(1), LEASES: flannel_facts.kept_text([MINE]), RESTART_PENDING: ""}
    (tmp_path / "keys").write_text(keys(MINE, OTHER))
    tools = stand_in(tmp_path / "tools", "systemctl", "printf 'ActiveState=failed\\nUnitFileState=enabled\\n'")
    words = "-sS --max-time 2 --cacert /ca --cert /crt --key /key https://a:1/v2/keys/net{}?recursive=true"
    stand_in(tools, "curl", f'[ "$*" = "{words.format("/" if old else "")}" ] && cat {tmp_path}/keys')
    command = flannel_facts.COMMAND
    for path in (config.PATH, "/etc/etcd/etcd.conf", ORIGINAL, LEASES, RESTART_PENDING):
        here = tmp_path / path.replace("/", "-")
        command = command.replace(path, str(here))
        if path in places:
            here.write_text(places[path])
    found = flannel_facts.parse(LocalShell(tools).run(command, seconds=10).stdout)
    expected = Flannel(conf(said), active="failed", keys=SERVED, leases=(MINE, OTHER))
    assert found == (replace(expected, found=conf(text(1)), kept=(MINE,), pending_restarts=True) if noted else expected)


@pytest.mark.parametrize(
    ("answer", "means"),
    [
        ("", UNKNOWN),
        ("404 page not found\n", NO_API),
        ('{"errorCode":100,"message":"Key not found","cause":"/net","index":8}\n', NO_NETWORK),
        ('{"errorCode":300,"message":"Raft Internal Error"}\n', UNKNOWN),
        ("<html>", UNKNOWN),
        (keys(network=False), NO_NETWORK),
        (keys(), SERVED),
    ],
)
def test_what_the_v2_api_says(answer: str, means: str) -> None:
    assert flannel_facts.parse_keys(answer) == (means, ())


@pytest.mark.parametrize(
    ("output", "says"),
    [
        (printed("FLANNEL_ETCD='a\n"), "/etc/sysconfig/flanneld, line 1: expected a closing"),
        ("nonsense", "expected the configuration of flanneld"),
        (
            printed("# \ufffd\n" + text(0)).replace("sum=", "sum=0"),
            "/etc/sysconfig/flanneld, line 1: expected text in UTF-8",
        ),
        (printed(text(0)).replace("https", "httpx", 1), "it was edited meanwhile"),
        (printed(text(0), kept="[1]"), "expected leases in /var/lib/requorum/flannel-leases.json"),
        (printed(text(0), keys=keys(MINE).replace("PublicIP", "Other")), "expected Flannel's leases in etcd"),
    ],
)
def test_what_cannot_be_read_is_told(output: str, says: str) -> None:
    with pytest.raises(ValueError, match=says):
        flannel_facts.parse(output)


@pytest.mark.parametrize(
    ("active", "enabled", "runs"),
    [
        ("active", "disabled", True), ("activating", "enabled", True), ("failed", "enabled", True),
        ("failed", "disabled", False), ("inactive", "enabled", False), ("", "", False),
    ],
)  # fmt: skip
def test_where_it_runs(active: str, enabled: str, runs: bool) -> None:
    """With etcd away a flanneld that starts tries again, or has failed: it is one that is to run."""
    assert Flannel(conf(text(0)), active=active, enabled=enabled).is_to_run is runs
    assert Flannel(conf(text(0)), active=active, enabled=enabled, queued=True).is_to_run


UNUSED = 'FLANNEL_ETCD_ENDPOINTS="http://127.0.0.1:2379"\nFLANNEL_ETCD_PREFIX="/atomic.io/network"\n'
"""As the package brings it."""


@pytest.mark.parametrize(
    ("more", "used"),
    [
        ({}, False), ({"enabled": "masked"}, False), ({"active": "", "enabled": ""}, False),
        ({"active": "active"}, True), ({"active": "failed"}, True), ({"enabled": "enabled"}, True),
        ({"enabled": "static"}, True), ({"queued": True}, True), ({"pending_restarts": True}, True), ({"kept": ()}, True),
        ({"found": conf(UNUSED)}, True),
    ],
)  # fmt: skip
def test_a_package_left_as_it_came_is_nobodys_flannel(more: dict[str, Any], used: bool) -> None:
    there = Flannel(conf(UNUSED), **{"active": "inactive", "enabled": "disabled", **more})
    assert there.in_use is used
    [left] = [words for what, words in describe_host(replace(healthy(0), flannel=there)) if what == "Flannel"]
    assert ("nobody uses it" in left) is not used


def test_flannel_that_nobody_uses_is_owed_nothing(tmp_path: Path) -> None:
    """Neither a debt of a healthy cluster, nor a stranger that keeps another from being recovered."""
    unused = Flannel(conf(UNUSED), active="inactive", enabled="disabled")
    hosts = [replace(healthy(n), flannel=unused) for n in range(3)]
    assert diagnose(inventory(), survey(*hosts)).verdict is Verdict.HEALTHY
    run = Run("checks", inventory(), tmp_path, "20261125T000000Z", "ada@desk", 1, ())
    run.survey = survey(*hosts[:2], on(2, text(0, 1, 2)))
    run.diagnosis = diagnose(run.inventory, run.survey)
    assert run.hosts("flannel") == names(2)


def test_what_cannot_be_read_and_nobody_uses_stops_nothing() -> None:
    broken = printed("FLANNEL_ETCD='a\n").replace("=active", "=inactive").replace("=enabled", "=disabled")
    assert flannel_facts.parse(broken) is None
    with pytest.raises(ValueError, match="expected a closing"):
        flannel_facts.parse(broken.replace("sum=", "owes=yes\nsum="))


def test_docker_that_waits_for_flanneld_is_seen(tmp_path: Path) -> None:
    [told] = [line for line in flannel_facts.COMMAND.splitlines() if "docker=waits" in line]
    [asked] = [line for line in flannel_facts.COMMAND.splitlines() if line.startswith("docker=$(")]
    for state, requires, waits in (
        ("inactive", "sysinit.target flanneld.service", True),
        ("active", "flanneld.service", False),
        ("inactive", "", False),
    ):
        tools = stand_in(tmp_path, "systemctl", f"printf 'Requires={requires}\\nActiveState={state}\\n'")
        assert LocalShell(tools).run(f"{asked}\n{told}", seconds=10).stdout == ("docker=waits\n" if waits else "")
    found = flannel_facts.parse(printed(text(0), notes="docker=waits\n"))
    assert found is not None
    assert found.holds_docker


def test_one_that_waits_for_etcd_at_boot_is_to_run() -> None:
    """Its unit is ordered after etcd.service, which starts as long as there is no quorum: it is inactive, with a job."""
    said = printed(text(0)).replace("ActiveState=active", "ActiveState=inactive").replace("Job=0", "Job=71")
    found = flannel_facts.parse(said)
    assert found == Flannel(conf(text(0)), active="inactive", queued=True)
    gone = flannel_facts.parse(said.replace("Job=71\n", ""))
    assert gone is not None
    assert not gone.is_to_run


# Operations


def test_it_is_edited_and_later_put_together_again_byte_for_byte() -> None:
    before = on(1, text(1, 0, 2), keys=SERVED, leases=(MINE,))
    changes = set_endpoints(before, names(0), URLS, KNOWN, restart=True)
    assert [c.path for c in changes if isinstance(c, WriteFile)] == [RESTART_PENDING, ORIGINAL, LEASES, config.PATH]
    during = believed(before, changes)
    assert during.flannel == Flannel(
        conf(text(0)), conf(text(1, 0, 2)), (MINE,), True, keys=SERVED, leases=(MINE,)
    )  # fmt: skip
    assert set_endpoints(during, names(0), URLS, KNOWN) == []
    changes = set_endpoints(during, names(0, 1, 2), URLS, KNOWN)
    assert [c.path for c in changes if isinstance(c, WriteFile)] == [RESTART_PENDING, config.PATH]
    after = believed(during, [*changes, *restart(believed(during, changes)), *remove_saved_leases(during)])
    after = believed(after, remove_original(after, whole=True))
    assert after == before


def test_what_others_wrote_meanwhile_stays() -> None:
    now = "# ticket 4711\n" + text(0)
    (edit,) = (c for c in set_endpoints(on(1, now, found=text(1, 0, 2)), names(0, 1, 2), URLS, KNOWN)
               if isinstance(c, EditFile))  # fmt: skip
    assert edit.content == "# ticket 4711\n" + text(1, 0, 2)


def test_a_host_that_it_has_never_named_is_written_by_its_address() -> None:
    (edit,) = (c for c in set_endpoints(on(0, text(0)), names(0, 2), URLS, KNOWN) if isinstance(c, EditFile))
    assert edit.content == text(0).replace(':2379"', ':2379,https://10.0.0.12:2379"')


def test_a_restart_is_owed_where_nothing_is_to_be_edited_after_a_force_alone() -> None:
    """It watches from an index that the survivor may never have had."""
    facts = on(0, text(0))
    changes = set_endpoints(facts, names(0), URLS, KNOWN, restart=True)
    assert [c.path for c in changes if isinstance(c, WriteFile)] == [RESTART_PENDING]
    assert set_endpoints(facts, names(0), URLS, KNOWN) == []


@pytest.mark.parametrize("known", [UNKNOWN, NO_API, NO_NETWORK])
def test_leases_that_are_not_known_are_not_noted(known: str) -> None:
    changes = set_endpoints(on(0, text(0, 1, 2), keys=known), names(0), URLS, KNOWN)
    assert LEASES not in [c.path for c in changes if isinstance(c, WriteFile)]


def test_restarts_only_what_is_owed_and_runs() -> None:
    assert restart(on(0, text(0))) == []
    assert restart(on(0, text(0), pending_restarts=True)) == [RestartFlannel(name(0), conf(text(0)))]
    assert restart(on(0, text(0), pending_restarts=True, active="inactive")) == [RemoveFile(name(0), RESTART_PENDING)]
    with pytest.raises(MissingFactError):
        restart(healthy(0))
    assert restart(on(0, text(0), pending_restarts=True))[0].after(healthy(0)) == healthy(0)


def test_the_note_of_the_file_stays_while_hosts_are_missing() -> None:
    facts = on(0, text(0), found=text(0, 1, 2), kept=(MINE,))
    assert remove_original(facts, whole=False) == []
    assert [c.path for c in remove_original(facts, whole=True) if isinstance(c, RemoveFile)] == [ORIGINAL]
    assert [c.path for c in remove_saved_leases(facts) if isinstance(c, RemoveFile)] == [LEASES]
    assert remove_saved_leases(on(0, text(0))) == []


def test_the_abort_puts_it_back() -> None:
    facts = on(0, text(0), found=text(0, 1, 2), pending_restarts=True, kept=(MINE,))
    assert believed(facts, roll_back(facts, restarts=False)) == on(0, text(0, 1, 2))
    restarted = roll_back(on(0, text(0), found=text(0, 1, 2)), restarts=True)
    assert [c.config.text for c in restarted if isinstance(c, RestartFlannel)] == [text(0, 1, 2)]
    stopped = roll_back(on(0, text(0), found=text(0, 1, 2), active="inactive"), restarts=True)
    assert not [c for c in stopped if isinstance(c, RestartFlannel)]
    began = replace(facts, flannel=replace(facts.flannel, began=True))  # type: ignore[type-var]
    assert not [c for c in roll_back(facts, restarts=True) if isinstance(c, RestartFlannel)]
    assert [c for c in roll_back(began, restarts=True) if isinstance(c, RestartFlannel)], "killed in the restart"
    owed_alone = on(0, text(0), pending_restarts=True)  # of a survivor that was named alone already
    assert believed(owed_alone, roll_back(owed_alone, restarts=True)) == on(0, text(0))
    assert roll_back(on(0, text(0)), restarts=True) == []
    assert roll_back(healthy(0), restarts=True) == []


def test_without_a_quorum_an_abort_restarts_nothing_wherever_it_is_cut_off() -> None:
    """It has removed the note of the restart by then."""
    facts = on(0, text(0), found=text(0, 1, 2), pending_restarts=True, kept=(MINE,))
    changes = roll_back(facts, restarts=False)
    for cut_after in range(len(changes) + 1):
        now = believed(facts, changes[:cut_after])
        again = roll_back(now, restarts=False)
        assert not any(isinstance(change, RestartFlannel) for change in again), cut_after
        assert believed(now, again) == on(0, text(0, 1, 2))


@pytest.mark.parametrize("restarts", [False, True])
def test_an_abort_that_was_cut_off_before_the_note_of_the_leases_removes_it(restarts: bool) -> None:
    """Of a flanneld that named the survivor alone: it was not edited, and its restart is owed no more."""
    facts = on(0, text(0), pending_restarts=True, kept=(MINE,))
    now = believed(facts, roll_back(facts, restarts=restarts)[:1])
    assert now == on(0, text(0), kept=(MINE,))
    again = roll_back(now, restarts=restarts)
    assert not [change for change in again if isinstance(change, RestartFlannel)]
    assert believed(now, again) == on(0, text(0))


def test_a_restart_in_which_an_abort_was_cut_off_is_made_again() -> None:
    facts = on(0, text(0), found=text(0, 1, 2))
    changes = roll_back(facts, restarts=True)
    for cut_after in range(len(changes)):
        now = believed(facts, changes[:cut_after])
        again = roll_back(now, restarts=True)
        assert [c for c in again if isinstance(c, RestartFlannel)] == [RestartFlannel(name(0), conf(text(0, 1, 2)))]
        assert believed(now, again) == on(0, text(0, 1, 2))


def test_somebody_else_at_work_is_noticed() -> None:
    assert was_edited_externally(on(0, "# new\n" + text(0), found=text(0, 1, 2)), URLS, KNOWN)
    assert not was_edited_externally(on(0, text(0), found=text(0, 1, 2)), URLS, KNOWN)
    assert not was_edited_externally(on(0, text(0)), URLS, KNOWN)


# The verdict


def test_hosts_that_agree_owe_nothing() -> None:
    found = diagnose(inventory(), survey(*(on(n, text(n, *({0, 1, 2} - {n}))) for n in range(3))))
    assert found.verdict is Verdict.HEALTHY


@pytest.mark.parametrize(
    ("last", "owed"),
    [
        (on(2, text(2)), f"{name(2)}: FLANNEL_ETCD_ENDPOINTS does not name the member on {name(0)}"),
        (on(2, text(0, 1, 2).replace(name(1), "vip")), "names https://vip:2379, which is no member"),
        (on(2, text(0, 1, 2), pending_restarts=True), f"a restart of flanneld on {name(2)}"),
        (on(2, text(0, 1, 2), kept=()), f"{name(2)} remembers which leases"),
        (on(2, text(0, 1, 2), found=text(2, 0, 1)), f"{name(2)} remembers how Flannel's"),
    ],
)
def test_what_a_killed_run_left_is_owed(last: HostFacts, owed: str) -> None:
    found = diagnose(inventory(), survey(on(0, text(0, 1, 2)), healthy(1), last))
    assert found.verdict is Verdict.UNFINISHED
    assert any(owed in line for line in found.proof)
    assert found.path


def test_while_hosts_are_missing_the_found_file_is_no_debt() -> None:
    alone = replace(on(0, text(0), found=text(0, 1, 2)), api=healthy(0, members(0)).api)
    found = diagnose(inventory(lost=(1, 2)), survey(alone, silent(1), silent(2)))
    assert found.verdict is Verdict.HEALTHY


def test_an_abort_says_so_and_checks_see_an_owed_restart() -> None:
    facts = on(0, text(0), found=text(0, 1, 2), pending_restarts=True)
    assert "Flannel's configuration is put back" in rollback_actions(
        replace(facts, marker=marker_for(healthy(0), mark()))
    )
    assert any(RESTART_PENDING in line for line in check_no_leftovers(facts))
    assert check_no_leftovers(on(0, text(0))) == []
