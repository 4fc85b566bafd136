"""Flannel: reading its state, editing and restarting it, rolling it back, and the work left pending."""

import hashlib
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from requorum.hosts.changes.files import RemoveFile, WriteFile
from requorum.hosts.clients.endpoint_list import remove_saved_original
from requorum.hosts.clients.flannel import config
from requorum.hosts.clients.flannel import facts as flannel_facts
from requorum.hosts.clients.flannel.changes import RestartFlannel
from requorum.hosts.clients.flannel.facts import (
    LEASES,
    NO_API,
    NO_NETWORK,
    ORIGINAL,
    RESTART_PENDING,
    SERVED,
    UNKNOWN,
    Flannel,
    flannel_of,
)
from requorum.hosts.clients.flannel.operations import (
    remove_saved_leases,
    restart,
    roll_back,
    set_endpoints,
)
from requorum.hosts.diagnosis import endpoints
from requorum.hosts.diagnosis.client_hosts import check_not_edited_externally
from requorum.hosts.diagnosis.health import check_no_leftovers
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.facts.client_host import with_clients
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.operations.marker import marker_for
from requorum.hosts.procedures.abort.rules import rollback_actions
from requorum.hosts.recovery.run import Run
from requorum.hosts.survey.describe import describe_host
from requorum.run.change import Change
from requorum.run.unknown import MissingFactError
from requorum.run.verdict import Verdict
from tests.unit.builders import healthy, inventory, members, name, names, recovery_marker, survey, unreachable
from tests.unit.hosts.clients.flannel.flannel_hosts import MINE, OTHER, conf, keys, on, text
from tests.unit.local_shell import LocalShell, stand_in, variables_of

URLS = {name(n): f"https://10.0.0.{10 + n}:2379" for n in range(3)}
PENDING = ("flanneld",)


KNOWN = endpoints.host_addresses(inventory(), survey(*(on(n, text(0, 1, 2)) for n in range(3))))


def simulated(facts: HostFacts, changes: list[Change]) -> HostFacts:
    for change in changes:
        facts = change.after(facts)
    return facts


# The fact


def printed(content: str, *, found: str = "", leases: str = "", keys: str = "", notes: str = "") -> str:
    """Return the output of COMMAND."""
    head = f"ActiveState=active\nUnitFileState=enabled\nJob=0\n{notes}"
    digest = hashlib.sha256(content.encode()).hexdigest()
    parts = [f"--- requorum: notes ---\n{head}sum={digest}  -\n--- requorum: configuration ---\n{content}"]
    keys = f"\n--- requorum: /net ---\n{keys}\n--- requorum: /coreos.com/network ---\n404"
    parts += [
        f"\n--- requorum: {one} ---\n{had}" for one, had in (("found", found), ("leases", leases), ("keys", keys))
    ]
    return "".join(parts)


def test_host_without_the_file_has_no_flannel() -> None:
    assert flannel_facts.parse("") is None
    assert flannel_facts.COMMAND.startswith(f"#: read Flannel\n[ -e {config.PATH} ] || exit 0\n")
    assert flannel_facts.parse(printed("FLANNEL_OPTIONS=--kube-subnet-mgr\n")) is None


@pytest.mark.parametrize("content", [text(0, 1, 2), text(0) + "\n", text(1, quote="").replace("\n", "\r\n")])
def test_output_is_parsed(content: str) -> None:
    found = flannel_facts.parse(printed(content, notes="missing=curl\n"))
    assert found == Flannel(conf(content), missing=("curl",))
    output = printed(
        content,
        found=text(0, 1, 2),
        leases=flannel_facts.format_leases([MINE]),
        keys=keys(OTHER, MINE),
        notes="owes=yes\n",
    )
    found = flannel_facts.parse(output)
    assert found == Flannel(
        conf(content), conf(text(0, 1, 2)), PENDING, saved_leases=(MINE,), keys=SERVED, leases=(MINE, OTHER)
    )


@pytest.mark.parametrize(
    ("has_saved_files", "prefix"),
    [(False, "_PREFIX=/net"), (True, "_KEY=net/"), (True, '_PREFIX = "/n\\\net"\nFLANNEL_ETCD_KEY=/a')],
)
def test_command_prints_what_the_parser_expects(tmp_path: Path, has_saved_files: bool, prefix: str) -> None:
    """It runs in bash, and queries the host's own member with etcd's certificates."""
    content = text(0, 1, 2).replace("_PREFIX=/net", prefix)
    places = {config.PATH: content}
    variables = variables_of(
        "ETCD_ADVERTISE_CLIENT_URLS=https://a:1,https://b:2\n"
        "ETCD_TRUSTED_CA_FILE=/ca\nETCD_PEER_CERT_FILE=/crt\nETCD_PEER_KEY_FILE=/key\n"
    )
    if has_saved_files:
        places |= {ORIGINAL: text(1), LEASES: flannel_facts.format_leases([MINE]), RESTART_PENDING: ""}
    (tmp_path / "keys").write_text(keys(MINE, OTHER))
    tools = stand_in(tmp_path / "tools", "systemctl", "printf 'ActiveState=failed\\nUnitFileState=enabled\\n'")
    words = "-sS --max-time 2 --cacert /ca --cert /crt --key /key https://a:1/v2/keys/net?recursive=true"
    stand_in(tools, "curl", f'[ "$*" = "{words}" ] && cat {tmp_path}/keys || echo 404')
    command = flannel_facts.COMMAND
    for path in (config.PATH, ORIGINAL, LEASES, RESTART_PENDING):
        here = tmp_path / path.replace("/", "-")
        command = command.replace(path, str(here))
        if path in places:
            here.write_text(places[path])
    found = flannel_facts.parse(LocalShell(tools, variables=variables).run(command, seconds=10).stdout)
    expected = Flannel(conf(content), active="failed", keys=SERVED, leases=(MINE, OTHER))
    assert found == (
        replace(expected, original=conf(text(1)), saved_leases=(MINE,), pending_restarts=PENDING)
        if has_saved_files
        else expected
    )


@pytest.mark.parametrize(
    ("response", "outcome"),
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
def test_v2_responses(response: str, outcome: str) -> None:
    assert flannel_facts.parse_keys(response) == (outcome, ())


@pytest.mark.parametrize(
    ("output", "message"),
    [
        (printed("FLANNEL_ETCD='a\n"), "/etc/sysconfig/flanneld, line 1: expected a closing"),
        ("nonsense", "expected the configuration of flanneld"),
        (
            printed("# \ufffd\n" + text(0)).replace("sum=", "sum=0"),
            "/etc/sysconfig/flanneld, line 1: expected text in UTF-8",
        ),
        (printed(text(0)).replace("https", "httpx", 1), "was edited while it was read"),
        (printed(text(0), leases="[1]"), "expected leases in /var/lib/requorum/flannel-leases.json"),
        (printed(text(0), keys=keys(MINE).replace("PublicIP", "Other")), "expected Flannel's leases in etcd"),
    ],
)
def test_unreadable_output_is_an_error(output: str, message: str) -> None:
    with pytest.raises(ValueError, match=message):
        flannel_facts.parse(output)


@pytest.mark.parametrize(
    ("active", "enabled", "runs"),
    [
        ("active", "disabled", True), ("activating", "enabled", True), ("failed", "enabled", True),
        ("failed", "disabled", False), ("inactive", "enabled", False), ("", "", False),
    ],
)  # fmt: skip
def test_should_run(active: str, enabled: str, runs: bool) -> None:
    """While etcd is down, a starting flanneld retries or fails, but is still meant to run."""
    assert Flannel(conf(text(0)), active=active, enabled=enabled).should_run is runs
    assert Flannel(conf(text(0)), active=active, enabled=enabled, queued=True).should_run


UNUSED = 'FLANNEL_ETCD_ENDPOINTS="http://127.0.0.1:2379"\nFLANNEL_ETCD_PREFIX="/atomic.io/network"\n'
"""The configuration as the package installs it."""


@pytest.mark.parametrize(
    ("more", "used"),
    [
        ({}, False), ({"enabled": "masked"}, False), ({"active": "", "enabled": ""}, False),
        ({"active": "active"}, True), ({"active": "failed"}, True), ({"enabled": "enabled"}, True),
        ({"enabled": "static"}, True), ({"queued": True}, True), ({"pending_restarts": PENDING}, True),
        ({"saved_leases": ()}, True), ({"original": conf(UNUSED)}, True),
    ],
)  # fmt: skip
def test_package_that_is_merely_installed_is_not_in_use(more: dict[str, Any], used: bool) -> None:
    there = Flannel(conf(UNUSED), **{"active": "inactive", "enabled": "disabled", **more})
    assert there.in_use is used
    [left] = [words for what, words in describe_host(with_clients(healthy(0), there)) if what == "Flannel"]
    assert ("not in use" in left) is not used


def test_unused_flannel_is_ignored(tmp_path: Path) -> None:
    """It neither leaves work pending on a healthy cluster nor blocks a recovery."""
    unused = Flannel(conf(UNUSED), active="inactive", enabled="disabled")
    hosts = [with_clients(healthy(n), unused) for n in range(3)]
    assert diagnose(inventory(), survey(*hosts)).verdict is Verdict.HEALTHY
    run = Run("checks", inventory(), tmp_path, "20261125T000000Z", "ada@desk", 1, ())
    run.survey = survey(*hosts[:2], on(2, text(0, 1, 2)))
    run.diagnosis = diagnose(run.inventory, run.survey)
    assert run.hosts("flannel") == names(2)


def test_unreadable_config_is_ignored_if_flannel_is_unused() -> None:
    broken = printed("FLANNEL_ETCD='a\n").replace("=active", "=inactive").replace("=enabled", "=disabled")
    assert flannel_facts.parse(broken) is None
    with pytest.raises(ValueError, match="expected a closing"):
        flannel_facts.parse(broken.replace("sum=", "owes=yes\nsum="))


@pytest.mark.parametrize(("load", "is_used"), [("masked", False), ("loaded", True)])
def test_masked_flanneld_is_not_in_use_on_systemd_219(load: str, is_used: bool) -> None:
    shown = printed(text(0), notes=f"LoadState={load}\n").replace("=active", "=inactive").replace("=enabled", "=bad")
    found = flannel_facts.parse(shown)
    assert found is not None
    assert found.in_use is is_used


def test_docker_waiting_for_flanneld_is_detected(tmp_path: Path) -> None:
    script = f"{flannel_facts._FUNCTIONS}print_whether_docker_waits"
    for state, requires, waits in (
        ("inactive", "sysinit.target flanneld.service", True),
        ("active", "flanneld.service", False),
        ("inactive", "", False),
    ):
        tools = stand_in(tmp_path, "systemctl", f"printf 'Requires={requires}\\nActiveState={state}\\n'")
        assert LocalShell(tools).run(script, seconds=10).stdout == ("docker=waits\n" if waits else "")
    found = flannel_facts.parse(printed(text(0), notes="docker=waits\n"))
    assert found is not None
    assert found.holds_docker


def test_flanneld_waiting_for_etcd_at_boot_should_run() -> None:
    """Its unit is ordered after etcd.service, which keeps activating without quorum. So it is inactive, with a queued job."""
    content = printed(text(0)).replace("ActiveState=active", "ActiveState=inactive").replace("Job=0", "Job=71")
    found = flannel_facts.parse(content)
    assert found == Flannel(conf(text(0)), active="inactive", queued=True)
    gone = flannel_facts.parse(content.replace("Job=71\n", ""))
    assert gone is not None
    assert not gone.should_run


# Operations


def test_config_is_edited_and_later_restored_byte_for_byte() -> None:
    before = on(1, text(1, 0, 2), keys=SERVED, leases=(MINE,))
    changes = set_endpoints(before, names(0), URLS, KNOWN, restart=True)
    assert [c.path for c in changes if isinstance(c, WriteFile)] == [RESTART_PENDING, ORIGINAL, LEASES, config.PATH]
    during = simulated(before, changes)
    assert Flannel.of(during) == Flannel(
        conf(text(0)), conf(text(1, 0, 2)), PENDING, saved_leases=(MINE,), keys=SERVED, leases=(MINE,)
    )  # fmt: skip
    assert set_endpoints(during, names(0), URLS, KNOWN) == []
    changes = set_endpoints(during, names(0, 1, 2), URLS, KNOWN)
    assert [c.path for c in changes if isinstance(c, WriteFile)] == [RESTART_PENDING, config.PATH]
    after = simulated(during, [*changes, *restart(simulated(during, changes)), *remove_saved_leases(during)])
    after = simulated(after, remove_saved_original(after.name, flannel_of(after)))
    assert after == before


def test_external_edits_are_kept() -> None:
    now = "# ticket 4711\n" + text(0)
    (edit,) = (c for c in set_endpoints(on(1, now, found=text(1, 0, 2)), names(0, 1, 2), URLS, KNOWN)
               if isinstance(c, WriteFile) and c.path == config.PATH)  # fmt: skip
    assert edit.content == "# ticket 4711\n" + text(1, 0, 2)


def test_host_that_was_never_listed_is_added_by_address() -> None:
    (edit,) = (
        c
        for c in set_endpoints(on(0, text(0)), names(0, 2), URLS, KNOWN)
        if isinstance(c, WriteFile) and c.path == config.PATH
    )
    assert edit.content == text(0).replace(':2379"', ':2379,https://10.0.0.12:2379"')


def test_restart_without_an_edit_is_recorded_only_after_a_force() -> None:
    """flanneld watches from an index that the survivor may never have reached."""
    facts = on(0, text(0))
    changes = set_endpoints(facts, names(0), URLS, KNOWN, restart=True)
    assert [c.path for c in changes if isinstance(c, WriteFile)] == [RESTART_PENDING]
    assert set_endpoints(facts, names(0), URLS, KNOWN) == []


@pytest.mark.parametrize("known", [UNKNOWN, NO_API, NO_NETWORK])
def test_unknown_leases_are_not_saved(known: str) -> None:
    changes = set_endpoints(on(0, text(0, 1, 2), keys=known), names(0), URLS, KNOWN)
    assert LEASES not in [c.path for c in changes if isinstance(c, WriteFile)]


def test_restart_only_if_pending_and_meant_to_run() -> None:
    assert restart(on(0, text(0))) == []
    assert restart(on(0, text(0), pending_restarts=PENDING)) == [RestartFlannel(name(0), conf(text(0)))]
    assert restart(on(0, text(0), pending_restarts=PENDING, active="inactive")) == [
        RemoveFile(name(0), RESTART_PENDING)
    ]
    with pytest.raises(MissingFactError):
        restart(healthy(0))
    assert restart(on(0, text(0), pending_restarts=PENDING))[0].after(healthy(0)) == healthy(0)


def test_saved_files_are_removed() -> None:
    facts = on(0, text(0), found=text(0, 1, 2), saved_leases=(MINE,))
    assert remove_saved_original(facts.name, flannel_of(facts)) == [RemoveFile(facts.name, ORIGINAL)]
    assert [c.path for c in remove_saved_leases(facts) if isinstance(c, RemoveFile)] == [LEASES]
    assert remove_saved_leases(on(0, text(0))) == []


def test_abort_restores_flannel() -> None:
    facts = on(0, text(0), found=text(0, 1, 2), pending_restarts=PENDING, saved_leases=(MINE,))
    assert simulated(facts, roll_back(facts, restarts=False)) == on(0, text(0, 1, 2))
    restarted = roll_back(on(0, text(0), found=text(0, 1, 2)), restarts=True)
    assert [c.config.text for c in restarted if isinstance(c, RestartFlannel)] == [text(0, 1, 2)]
    stopped = roll_back(on(0, text(0), found=text(0, 1, 2), active="inactive"), restarts=True)
    assert not [c for c in stopped if isinstance(c, RestartFlannel)]
    began = with_clients(facts, replace(flannel_facts.flannel_of(facts), began=PENDING))
    assert not [c for c in roll_back(facts, restarts=True) if isinstance(c, RestartFlannel)]
    assert [c for c in roll_back(began, restarts=True) if isinstance(c, RestartFlannel)], "killed during the restart"
    pending_only = on(0, text(0), pending_restarts=PENDING)  # it already listed only the survivor
    assert simulated(pending_only, roll_back(pending_only, restarts=True)) == on(0, text(0))
    assert roll_back(on(0, text(0)), restarts=True) == []
    assert roll_back(healthy(0), restarts=True) == []


def test_interrupted_abort_without_quorum_restarts_nothing() -> None:
    """The interrupted abort may already have removed the pending restart."""
    facts = on(0, text(0), found=text(0, 1, 2), pending_restarts=PENDING, saved_leases=(MINE,))
    changes = roll_back(facts, restarts=False)
    for interrupted_after in range(len(changes) + 1):
        now = simulated(facts, changes[:interrupted_after])
        again = roll_back(now, restarts=False)
        assert not any(isinstance(change, RestartFlannel) for change in again), interrupted_after
        assert simulated(now, again) == on(0, text(0, 1, 2))


@pytest.mark.parametrize("restarts", [False, True])
def test_resumed_abort_removes_the_saved_leases(restarts: bool) -> None:
    """flanneld already listed only the survivor, so it was not edited, and its pending restart is already cleared."""
    facts = on(0, text(0), pending_restarts=PENDING, saved_leases=(MINE,))
    now = simulated(facts, roll_back(facts, restarts=restarts)[:1])
    assert now == on(0, text(0), saved_leases=(MINE,))
    again = roll_back(now, restarts=restarts)
    assert not [change for change in again if isinstance(change, RestartFlannel)]
    assert simulated(now, again) == on(0, text(0))


def test_resumed_abort_repeats_an_interrupted_restart() -> None:
    facts = on(0, text(0), found=text(0, 1, 2))
    changes = roll_back(facts, restarts=True)
    for interrupted_after in range(len(changes)):
        now = simulated(facts, changes[:interrupted_after])
        again = roll_back(now, restarts=True)
        assert [c for c in again if isinstance(c, RestartFlannel)] == [RestartFlannel(name(0), conf(text(0, 1, 2)))]
        assert simulated(now, again) == on(0, text(0, 1, 2))


def test_external_edit_is_detected() -> None:
    assert check_not_edited_externally(on(0, "# new\n" + text(0), found=text(0, 1, 2)), URLS, KNOWN)
    assert not check_not_edited_externally(on(0, text(0), found=text(0, 1, 2)), URLS, KNOWN)
    assert not check_not_edited_externally(on(0, text(0)), URLS, KNOWN)


# The verdict


def test_correct_endpoints_leave_nothing_pending() -> None:
    found = diagnose(inventory(), survey(*(on(n, text(n, *({0, 1, 2} - {n}))) for n in range(3))))
    assert found.verdict is Verdict.HEALTHY


@pytest.mark.parametrize(
    ("last", "pending"),
    [
        (on(2, text(2)), f"{name(2)}: FLANNEL_ETCD_ENDPOINTS does not list the member on {name(0)}"),
        (on(2, text(0, 1, 2).replace(name(1), "vip")), "lists https://vip:2379, which is not a member"),
        (on(2, text(0, 1, 2), pending_restarts=PENDING), f"{name(2)}: A restart of flanneld is pending."),
        (on(2, text(0, 1, 2), saved_leases=()), f"{name(2)}: A recovery saved {LEASES}"),
        (on(2, text(0, 1, 2), found=text(2, 0, 1)), f"{name(2)}: A recovery saved {ORIGINAL}"),
    ],
)
def test_leftovers_of_a_killed_run_are_pending(last: HostFacts, pending: str) -> None:
    found = diagnose(inventory(), survey(on(0, text(0, 1, 2)), healthy(1), last))
    assert found.verdict is Verdict.UNFINISHED
    assert any(pending in line for line in found.proof)
    assert found.may_continue


def test_saved_original_is_not_pending_while_hosts_are_missing() -> None:
    alone = replace(on(0, text(0), found=text(0, 1, 2)), api=healthy(0, members(0)).api)
    found = diagnose(inventory(lost=(1, 2)), survey(alone, unreachable(1), unreachable(2)))
    assert found.verdict is Verdict.HEALTHY


def test_abort_lists_the_file_and_checks_report_the_pending_restart() -> None:
    facts = on(0, text(0), found=text(0, 1, 2), pending_restarts=PENDING)
    assert "Restore /etc/sysconfig/flanneld." in rollback_actions(
        replace(facts, marker=marker_for(healthy(0), recovery_marker()))
    )
    assert any(RESTART_PENDING in problem.summary for problem in check_no_leftovers(facts))
    assert check_no_leftovers(on(0, text(0))) == []
