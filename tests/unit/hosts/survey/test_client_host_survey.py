"""The survey of a client-only host: one batch, and what happens if its output is incomplete."""

import hashlib
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from requorum.hosts.clients.registry import platforms_for
from requorum.hosts.facts.client_host import COMMAND, ClientHostFacts, ClientMachine, parse
from requorum.hosts.survey.clients import ClientHostSurveyor
from requorum.remote import Output, RemoteError, UnexpectedOutputError, UnreachableError
from requorum.run.unknown import UnreachableHost
from tests.unit.hosts.diagnosis.masters_and_nodes import M0, NODE, apart


class FakeRemote:
    """A remote that returns the given outputs, or raises the given error."""

    def __init__(self, error: RemoteError | None = None, **outputs: Output) -> None:
        self.error, self.outputs, self.batches = error, outputs, list[list[str]]()

    def batch(self, commands: dict[str, str], **_: object) -> dict[str, Output]:
        self.batches.append(list(commands))
        if self.error:
            raise self.error
        usual = "uid=0\nhostname=n\nmachine=m\nboot=b\naddresses=10.0.0.30 10.1.5.1 \nunwritable= /etc/sysconfig\n"
        outputs = {"machine": Output(0, usual, "")} | self.outputs
        return {fact: outputs.get(fact, Output(0, "", "")) for fact in commands}


def surveyed(host: str, remote: FakeRemote) -> ClientHostFacts | UnreachableHost:
    return ClientHostSurveyor({host: remote}, platforms_for(apart())).all()[host]  # type: ignore[dict-item]


def test_one_batch_reads_a_client_host() -> None:
    remote = FakeRemote()
    assert surveyed(NODE, remote) == ClientHostFacts(
        NODE, ClientMachine(0, "n", "m", "b", ("10.0.0.30", "10.1.5.1"), ("/etc/sysconfig",))
    )
    assert remote.batches == [["machine", "lock", "kubernetes", "flannel"]]
    assert surveyed(
        NODE, FakeRemote(UnreachableError(NODE, expected="a connection", found="no route to host", advice="is it on?"))
    ) == UnreachableHost(NODE, "no route to host", "is it on?")


@pytest.mark.parametrize(
    ("output", "message"),
    [
        (Output(1, "", "cat: …/master-config.yaml: No such file or directory"), "remove it from `masters`"),
        (Output(1, "", "bash: …/master-config.yaml: Permission denied"), "Log in as root"),
        (Output(0, "", ""), "expected a master's configuration"),
    ],
)
def test_unreadable_master_is_an_error(output: Output, message: str) -> None:
    with pytest.raises(UnexpectedOutputError) as error:
        surveyed(M0, FakeRemote(master=output))
    assert message in f"{error.value.found} {error.value.advice}"


def test_malformed_master_config_is_an_error_that_names_the_host_and_the_line() -> None:
    config = "etcdClientInfo:\n  urls: [\n"
    parts = {"notes": "", "sum": f"{hashlib.sha256(config.encode()).hexdigest()}  -", "config": config, "found": ""}
    printed = "\n".join(f"--- requorum: {name} ---\n{text}" for name, text in parts.items())
    with pytest.raises(UnexpectedOutputError) as error:
        surveyed(M0, FakeRemote(master=Output(0, printed, "")))
    assert error.value.host == M0
    assert "master-config.yaml, line 3" in error.value.found


@pytest.mark.parametrize("late", [Output(124, "", ""), Output(0, "", "", True)])
def test_host_that_times_out_counts_as_unreachable(late: Output) -> None:
    found = surveyed(NODE, FakeRemote(lock=late))
    assert isinstance(found, UnreachableHost)
    assert (found.alive, found.reason) == (True, "no complete output in time (lock)")


@pytest.mark.parametrize("fact", ["machine", "lock", "flannel"])
@pytest.mark.parametrize("answer", [Output(126, "", "cannot execute"), Output(0, "Welcome!\n", "")])
def test_a_node_with_an_unusable_answer_does_not_stop_the_survey(fact: str, answer: Output) -> None:
    node = surveyed(NODE, FakeRemote(**{fact: answer}))
    assert isinstance(node, UnreachableHost)
    assert node.runs_commands


def test_incomplete_machine_facts_are_an_error() -> None:
    with pytest.raises(ValueError, match="facts of a machine"):
        parse("uid=0\n")
    assert "$EUID" in COMMAND


def test_rereading_the_clients_of_a_host_without_any_sends_nothing() -> None:
    remote = FakeRemote()
    facts = surveyed(NODE, remote)
    assert isinstance(facts, ClientHostFacts)
    surveyor = ClientHostSurveyor({NODE: remote}, platforms_for(apart()))  # type: ignore[dict-item]
    assert surveyor.again(facts, "clients") == facts
    assert len(remote.batches) == 1


def test_pending_lists_a_host_until_its_read_ends() -> None:
    entered, release = threading.Event(), threading.Event()

    class Blocking(FakeRemote):
        def batch(self, commands: dict[str, str], **_: object) -> dict[str, Output]:
            entered.set()
            assert release.wait(10)
            raise UnreachableError(NODE, expected="a connection", found="a timeout", advice="")

    surveyor = ClientHostSurveyor({NODE: Blocking()})  # type: ignore[dict-item]
    began = time.monotonic()
    with ThreadPoolExecutor(max_workers=1) as pool:
        pool.submit(surveyor.all)
        assert entered.wait(10)
        pending = surveyor.pending()
        release.set()
    assert pending.keys() == {NODE}
    assert pending[NODE].what == "facts"
    assert began <= pending[NODE].since <= time.monotonic()
    assert surveyor.pending() == {}
