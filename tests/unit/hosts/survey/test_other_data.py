"""A member runs alone, and its host has the data of a cluster of three. That data was written by a real etcd."""

import json
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace

import pytest

from requorum.hosts.diagnosis.hazards.left_behind import find_other_members
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.launchers.facts.container_data import DataInContainerError, Unmounted, data_in_unit
from requorum.hosts.launchers.facts.discovery import Discovered
from requorum.hosts.survey import nearby
from requorum.hosts.survey.discovery.container_data import compare_with_host
from requorum.hosts.survey.nearby import has_data_to_compare, read_nearby_data
from requorum.k3s.other_members import find_running_members
from requorum.remote.probes import ports
from tests.unit.builders import conf, healthy, inventory, member, name, survey, unreachable
from tests.unit.local_shell import LocalShell
from tests.unit.safeguards.situation import Data

OWN_URL = "http://etcd-0.peers:2380"
RUNNING_URL = "http://etcd-1.peers:2380"


def write(folder: Path, data: Data) -> str:
    for path, content in data.files("etcd-0").items():
        (folder / path).parent.mkdir(parents=True, exist_ok=True)
        (folder / path).write_bytes(content)
    return str(folder)


def let_listen(monkeypatch: pytest.MonkeyPatch, *running: str) -> None:
    monkeypatch.setattr(ports, "probe", lambda _, urls: tuple(url for url in urls if url in running))


def survey_lone_member(tmp_path: Path, own: Data, other: Data, field: str = "nearby_data") -> HostFacts:
    """Return the facts of a member whose revision has overtaken that of the other data."""
    write(tmp_path / "new/member", own)
    folder = write(tmp_path / "old/member", other)
    facts = healthy(0, (replace(member(0), peer_urls=(OWN_URL,)),))
    settings = conf(0, among=(), ETCD_DATA_DIR=f"{tmp_path}/new", ETCD_INITIAL_ADVERTISE_PEER_URLS=OWN_URL)
    facts = replace(facts, conf=settings, machine=replace(facts.machine, **{field: (folder,)}))
    assert has_data_to_compare(facts)
    return read_nearby_data({name(0): LocalShell()}, facts, [facts])


@pytest.mark.parametrize("field", ["nearby_data", "sibling_data"], ids=["short WAL", "long WAL"])
@pytest.mark.parametrize("own", ["other-history", "current"], ids=["restored", "forced from a copy"])
def test_it_is_not_adopted_while_the_other_members_run(tmp_path, monkeypatch, own: str, field: str) -> None:
    let_listen(monkeypatch, RUNNING_URL)
    facts = survey_lone_member(tmp_path, Data(own), Data("behind"), field)
    [problem] = diagnose(inventory(1), survey(facts)).problems
    assert problem.code == "other-members-found"
    assert f"{tmp_path}/old/member also names members at etcd-1.peers, etcd-2.peers." in problem.summary
    assert f"listening at {RUNNING_URL}." in problem.summary


@pytest.mark.parametrize("own", ["other-history", "current"], ids=["with writes of its own", "with every write"])
def test_it_is_not_adopted_while_the_other_members_are_stopped(tmp_path, monkeypatch, own: str) -> None:
    let_listen(monkeypatch)
    [problem] = diagnose(inventory(1), survey(survey_lone_member(tmp_path, Data(own), Data("behind")))).problems
    assert problem.code == "other-members-found"
    assert "etcd-1.peers, etcd-2.peers. This cluster has never removed them" in problem.summary


def test_members_that_a_shrink_has_removed_are_no_reason_to_refuse(tmp_path, monkeypatch) -> None:
    let_listen(monkeypatch)
    listed = json.loads(Data("current").answer("etcd-0", "members"))["members"]
    monkeypatch.setattr(nearby, "_read_removed", lambda *_: tuple(entry["ID"] for entry in listed))
    facts = survey_lone_member(tmp_path, Data("current"), Data("behind"))
    assert (facts.other_members, diagnose(inventory(1), survey(facts)).problems) == ((), ())


@pytest.mark.parametrize(("lost", "is_refused"), [((1, 2), False), ((1,), True)])
def test_hosts_that_are_declared_lost_are_no_reason_to_refuse(tmp_path, monkeypatch, lost, is_refused) -> None:
    let_listen(monkeypatch)
    facts = survey_lone_member(tmp_path, Data("current"), Data("behind"))
    using = inventory(lost=lost)
    hosts = tuple(replace(host, address=f"etcd-{n}.peers") for n, host in enumerate(using.etcd.hosts))
    using = replace(using, etcd=replace(using.etcd, hosts=hosts))
    problems = find_other_members([facts], using, survey(facts, unreachable(1), unreachable(2)))
    assert bool(problems) == is_refused


@pytest.mark.parametrize(
    ("folder", "surveyed", "is_found"),
    [("etcd-old-1", (), True), ("etcd-old-1", ("etcd-1.peers",), False), ("requorum-old-1", (), False)],
)
def test_a_k3s_server_that_was_reset_alone_finds_the_others(tmp_path, monkeypatch, folder, surveyed, is_found) -> None:
    let_listen(monkeypatch, RUNNING_URL)
    old = write(tmp_path / "db" / folder / "member", Data("current"))
    server = SimpleNamespace(reset_logs=(), nearby=(old,), addresses=("etcd-0.peers",))
    others = find_running_members(LocalShell(), server, surveyed)
    assert (others.listening if others else ()) == ((RUNNING_URL,) if is_found else ())


@pytest.mark.parametrize(
    ("in_container", "in_volume", "is_preferred"),
    [("unwritten", "current", True), ("other-history", "current", True), ("current", "behind", False)],
)
def test_a_containers_data_is_not_kept_in_place_of_more_data_in_its_volume(
    tmp_path, in_container: str, in_volume: str, is_preferred: bool
) -> None:
    write(tmp_path / "container/member", Data(in_container))
    write(tmp_path / "volume/etcd/member", Data(in_volume))
    unmounted = Unmounted("data-dir", f"{tmp_path}/container", f"{tmp_path}/container")
    ordinary = data_in_unit(name(0), "etcd.service", [unmounted])
    error = DataInContainerError(ordinary, unmounted, ((f"{tmp_path}/volume", "/data"),))
    problem = compare_with_host(LocalShell(), Discovered(processes={"self": "etcd"}), error)
    assert (problem == ordinary) != is_preferred
    assert ("set `data-dir` to /data/etcd." in problem.remedy) == is_preferred
    assert ("docker cp" in problem.remedy) != is_preferred
