"""One refusal has every question, and what it prints can be pasted. Discovery is a fake."""

import threading
from dataclasses import replace
from pathlib import Path

import pytest

from requorum.cli.init.questions import as_refusal
from requorum.common import invocation
from requorum.common.request import Request
from requorum.hosts.facts.without_member import EmptiedHost
from requorum.hosts.launchers.facts.discovery_errors import UnknownSettings, unknown_launcher, unreadable_file
from requorum.hosts.survey import surveyor as surveying
from requorum.hosts.survey.discovery.discover import Hints
from requorum.hosts.survey.errors import Attempt, as_remote_error
from requorum.hosts.survey.questions import Questions, collect_questions
from requorum.hosts.survey.surveyor import Surveyor
from requorum.inventory import InventoryError, load
from requorum.inventory.amend import advise_hosts_block
from requorum.inventory.model import Launching
from requorum.plugin.output.layout import flowed, labelled
from tests.unit.builders import leaderless

PATH = Path("prod.yaml")
UNKNOWN = Launching("START_COMMAND", "STOP_COMMAND")
OPTIONS = "--start-command 'START_COMMAND' --stop-command 'STOP_COMMAND'"


def paste(template: str, hosts: str, answer: Launching) -> bytes:
    inventory = load(PATH, (template % hosts).encode())
    printed = labelled("next", flowed(advise_hosts_block(inventory, {"h1": answer})))
    return (template % printed.partition("are:\n")[2]).encode()


@pytest.mark.parametrize(
    ("section", "hosts"),
    [
        ("\n  hosts:\n%s\n  survivor: h0", "    h0: 192.0.2.1\n    h1: {lost: yes, settings: {ETCD_NAME: 010}}"),
        ("\n  hosts:\n%s", "  - {name: h0, ssh: &s {port: 23}}\n  - {name: h1, ssh: {<<: *s, user: u}, settings: }"),
        ("\n  hosts: %s\n  survivor: h0", "h[0:2]"),
        (" {hosts: %s, survivor: h0}", "{h0: '2001:db8::1', h1: {}}"),
        ("\n%s", "- h0\n- h1"),
        (" %s", "[h0, h1]"),
    ],
)
def test_the_printed_block_changes_only_what_was_asked(section: str, hosts: str) -> None:
    template = f"cluster: c\netcd:{section}\n"
    answer = Launching("sh -c 'x: \"y\" # {z}, &'" + " long" * 40, "true", settings={"wal-dir": "", "user": "0"})
    before = load(PATH, (template % hosts).encode()).etcd
    expected = list(before.hosts)
    expected[1] = replace(expected[1], launching=expected[1].launching | answer)
    assert load(PATH, paste(template, hosts, answer)).etcd == replace(before, hosts=tuple(expected))


def test_placeholders_are_rejected() -> None:
    with pytest.raises(InventoryError) as raised:
        load(PATH, paste("cluster: c\netcd: %s", "[h1]", replace(UNKNOWN, settings={"name": "VALUE"})))
    found = {problem.found for problem in raised.value.problems}
    assert found == {f"the placeholder {word}" for word in ("START_COMMAND", "STOP_COMMAND", "VALUE")}


@pytest.mark.parametrize("given", [Launching(), Launching("up", "down")])
def test_every_question_is_collected(monkeypatch: pytest.MonkeyPatch, given: Launching) -> None:
    def discover(surveyor: Surveyor, name: str) -> Attempt:
        if name == "emptied":
            return EmptiedHost(name, "", "", suggestions={"name": "m3"})
        if name == "broken":
            error = unreadable_file(name, "/conf", "Permission denied")
        elif name != "known" and name not in surveyor.hints:
            error = unknown_launcher(name, "No launcher.")
        elif name == "stopped":
            error = UnknownSettings({"name": "m2", "user": None}, "").as_error(name)
        else:
            return leaderless(0)
        raise as_remote_error(error)

    monkeypatch.setattr(Surveyor, "read_host", discover)
    surveyor = Surveyor({}, "/backup", hints={"known": Hints(launching=given)})
    attempts = surveyor.attempt_each(["known", "running", "stopped", "broken", "emptied"], surveyor.read_host)
    questions = collect_questions(surveyor, attempts)
    commands = UNKNOWN | given
    stopped = replace(commands, settings={"name": "m2", "user": "VALUE"})
    assert questions.suggested == {"running": commands, "stopped": stopped}
    assert "broken: /conf cannot be read" in questions.describe_causes()
    assert "broken: Log in as root" in questions.advise()


def test_the_second_reads_are_concurrent(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(surveying, "launcher_of", lambda conf: True)
    monkeypatch.setattr(surveying, "can_help_peers", lambda conf: True)
    together = threading.Barrier(2, timeout=10)
    reads = []

    def read(name: str) -> Attempt:
        if name == "a":
            return leaderless(0)
        reads.append(together.wait())
        return EmptiedHost(name, "", "")

    Surveyor({}, "/backup").attempt_each("abc", read)
    assert len(reads) == 4


@pytest.mark.parametrize(
    ("second", "has_every_host", "command"),
    [
        (Launching(), True, f"--local --on A {OPTIONS}"),
        (UNKNOWN, False, f"--local --on A {OPTIONS} --on B {OPTIONS}"),
        (replace(UNKNOWN, settings={"name": "m 1"}), True, f"{OPTIONS} --local --on B --setting 'name=m 1'"),
    ],
)
def test_init_shares_commands_only_if_all_need_them(second: Launching, has_every_host: bool, command: str) -> None:
    with invocation.remembering(Request(typed=("requorum", "init", "--local"))):
        error = as_refusal(Questions({"a": UNKNOWN, "b": second}), {"a": "A", "b": "B"}, has_every_host=has_every_host)
    assert str(error).endswith(f"\n  requorum init {command}")
