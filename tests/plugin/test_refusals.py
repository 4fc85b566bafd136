"""The usual refusals, with the real diagnosis and the shipped first steps. The facts are made up, and no host is contacted."""

import re
import shutil
from pathlib import Path

import pytest

from requorum.audit.journal.records import Confirmed, PhaseEnded, StepEnded
from requorum.plugin.output.layout import flatten
from tests.plugin.outages import TYPED
from tests.plugin.small_project import CONFTEST, Project
from tests.unit.builders import name

SURVEY = """
from requorum.common import invocation, request
from requorum.hosts.recovery import locks
from requorum.hosts.survey.comparisons import histories
from requorum.hosts.recovery.fixtures.cluster import EtcdMember
from requorum.hosts.clients.patroni import fixture as patroni
from requorum.remote import Remote, Result
from requorum.run.performance.findings import Performance
from tests.plugin.outages import OUTAGES, TYPED
from tests.unit.builders import survey

OUTAGE = os.environ["VERDICT"]


def read_hosts(run):
    run.survey = survey(*OUTAGES[OUTAGE]())


def probe(own, peer):
    with (HERE / "probes").open("a") as file:
        file.write(f"{own.name} {peer.name}\\n")
    return [peer.surveyed.conf.peer_urls[0].removeprefix("http://")] * (OUTAGE == "blocked port")


def unreadable(*arguments):
    raise histories.DataError("the host is made up")


def never_connect(remote):
    raise SystemExit("a made-up host was contacted")


invocation.remember(request.Request(typed=tuple(TYPED.split())))
inspection.examine, Run.inspect_hosts, Remote._connected = REAL_EXAMINE, read_hosts, never_connect
Cluster.diagnose_again = lambda cluster, afresh=(): replace(cluster.diagnosis, down=False)
inspection.measure_members = lambda run: Performance()
histories.stored_digests = unreadable
patroni._read_clusters = lambda remote, facts: ()
Remote.run = lambda remote, script, **options: Result(script, 0, "", "", 0)
EtcdMember.unreachable_peer_urls = probe
locks.lock_all_hosts = lambda run: None
"""


REFUSALS = [
    ("two hosts unreachable", (), "It is unreachable", f"--lost {name(1)} --lost {name(2)}"),
    ("blocked port", (), "look at the route and the firewall", ""),
    ("no backup space", (), "Free at least 140 MB", ""),
    ("outside cause", (), "is masked", ""),
    ("damaged data", (), "with `--fence`", f"--survivor {name(1)}"),
    ("loss to accept", ("--survivor", name(0), "--lost", name(2)), "Only one history can be kept", "--accept-loss"),
]


@pytest.fixture
def outage(project: Project) -> Project:
    conftest = CONFTEST.replace("inspection.examine = fake_survey", "REAL_EXAMINE = inspection.examine")
    (project.folder / "conftest.py").write_text(conftest + SURVEY)
    shutil.copy(Path(__file__).parents[2] / "runbook/test_1_survey.py", project.folder / "runbook/test_1_all.py")
    hosts = ", ".join(f"{name(n)}: {{address: 10.0.0.{10 + n}}}" for n in range(3))
    (project.folder / "inventory.yaml").write_text(f"cluster: small\netcd: {{hosts: {{{hosts}}}}}\n")
    return project


@pytest.mark.parametrize(("kind", "args", "once", "flags"), REFUSALS, ids=[one[0] for one in REFUSALS])
def test_a_usual_refusal_is_short_and_needs_no_confirmation(
    outage: Project, kind: str, args: tuple[str, ...], once: str, flags: str
) -> None:
    result = outage.run(*args, verdict=kind)
    lines = result.output.replace(str(outage.reports), "reports").splitlines()
    assert (result.exit, outage.records(Confirmed)) == (6, []), result.output
    assert len(lines) <= 25, result.output
    assert [line for line in lines if len(line) > 120 and TYPED not in line] == []
    assert re.search(r"^REFUSED .*\ncause ", result.output, re.MULTILINE), result.output
    assert flatten(result.output).count(once) == 1, result.output
    assert flatten(result.output).lower().count("the wal has a wrong checksum") == (kind == "damaged data"), (
        result.output
    )
    assert [line for line in lines if "requorum recover " in line] == lines[-1:], result.output
    assert flags in lines[-1]


@pytest.mark.parametrize("args", [(), ("-n2",)], ids=["plain", "n2"])
def test_an_early_refusal_is_its_step_s_failure(outage: Project, args: tuple[str, ...]) -> None:
    assert outage.start(*args, verdict="blocked port").finish().exit == 6
    failed = [one.step for one in outage.records(StepEnded) if one.outcome == "failed"]
    assert sorted(failed) == [f"test_can_join[{name(n)}]" for n in (1, 2)]
    assert {one.codes for one in outage.records(PhaseEnded) if one.outcome == "failed"} == {("peer-port-blocked",)}
    assert (outage.records(Confirmed), len(probes(outage))) == ([], 4)


@pytest.mark.parametrize(("fresh_seconds", "expected"), [(60, 4), (-1, 8)], ids=["fresh", "surveyed again"])
def test_an_early_step_runs_again_only_after_another_survey(outage: Project, fresh_seconds: int, expected: int) -> None:
    with (outage.folder / "conftest.py").open("a") as file:
        file.write(f"from requorum.plugin.output import confirm\nconfirm.FRESH_SECONDS = {fresh_seconds}\n")
    result = outage.run(verdict="no obstacle")
    assert {one.outcome for one in outage.records(StepEnded)} == {"passed"}, result.output
    assert len(probes(outage)) == expected


@pytest.mark.parametrize("is_site", [False, True], ids=["shipped", "site"])
def test_a_step_that_may_remove_the_obstacle_is_confirmed_first(outage: Project, is_site: bool) -> None:
    file = outage.folder / ("site/runbook/test_open.py" if is_site else "runbook/test_open.py")
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(
        "from requorum.api import ACTS, Role, step\n"
        "@step(11.5, 'Open the port', on=Role.CONTROL_NODE, when=ACTS)\ndef test_open(): pass\n"
    )
    with (outage.folder / "inventory.yaml").open("a") as inventory:
        inventory.write("steps: [site]\n" * is_site)
    outage.start(verdict="blocked port").finish().assert_output(6, "needs confirmation")
    assert probes(outage) == []


def test_verbose_has_each_host_s_own_text(outage: Project) -> None:
    result = outage.run("-v", verdict="two hosts unreachable")
    result.assert_output(6, *(f"{name(n)}: It is unreachable" for n in (1, 2)), f"rerun with `--lost {name(2)}`")


def test_pytest_has_a_shared_finding_once(outage: Project) -> None:
    conftest = outage.folder / "conftest.py"
    conftest.write_text(re.sub(r"invocation.remember.*", "", conftest.read_text()))
    result = outage.run(verdict="two hosts unreachable")
    assert [flatten(result.output).count(text) for text in ("It is unreachable", "Bring the host up")] == [1, 1]


def probes(project: Project) -> list[str]:
    path = project.folder / "probes"
    return path.read_text().splitlines() if path.exists() else []
