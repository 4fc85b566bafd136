"""The titles of changes. The changes come from the real operations, so a new wording cannot lose its title unnoticed."""

import tarfile
from dataclasses import replace

import pytest

from requorum.audit.journal.titles import FORCED_START, START_ON_COPY, Titles
from requorum.audit.report.html import render_page
from requorum.audit.report.render import read_report
from requorum.etcd.bump import DatabaseBump
from requorum.hosts.clients.patroni.changes import RemoveKeys
from requorum.hosts.operations import etcd
from requorum.hosts.procedures.bump import operations as bump
from requorum.hosts.procedures.bump.changes import Force
from tests.releases import PROJECT
from tests.unit.builders import leaderless, stopped
from tests.unit.etcd.units import LAYOUTS
from tests.unit.hosts.diagnosis.observed_members import DOCKER
from tests.unit.hosts.runtimes import compose_hosts, data_only_hosts, image_hosts, kubeadm_hosts, unit_hosts

FORCE, JOIN, RESTART = "test_force_new_cluster[a]", "test_join[b]", "test_restart_survivor[a]"
RECOVERY = "20270102T014608Z"
HOSTS = {
    "container": image_hosts.CONTAINER_HOST,
    "compose": compose_hosts.host("Engine=up Policy=always"),
    "openshift": image_hosts.POD_HOST,
    "kubeadm": kubeadm_hosts.configured(leaderless(0)),
    **{f"unit {name}": unit_hosts.host_with(layout[1]) for name, layout in LAYOUTS.items()},
}


def titles_of(step, changes):
    titles = Titles()
    return [titles.name_change(step, change.host, change.describe()) for change in changes]


@pytest.mark.parametrize("step", [FORCE, JOIN])
@pytest.mark.parametrize("runtime", HOSTS)
def test_only_the_forced_start_is_called_one(runtime, step):
    host = HOSTS[runtime]
    forced = etcd.force_new_cluster(host)
    titles = titles_of(step, [*forced, *etcd.restart_without_force(host)])
    assert [index for index, title in enumerate(titles) if title == FORCED_START] == [len(forced) - 1]
    assert titles[-1].startswith("Start ")


@pytest.mark.parametrize("runtime", HOSTS)
def test_a_start_on_the_bumped_copy_does_not_claim_the_flag(runtime):
    host = HOSTS[runtime]
    changes = [*bump.swap(host, RECOVERY), *bump.start(host)]
    *before, start = titles_of(FORCE, changes)
    assert start == START_ON_COPY
    assert "--force-new-cluster" not in str(before)
    assert "--force-new-cluster" not in str(titles_of(RESTART, changes))


@pytest.mark.parametrize("command", [DOCKER.start, "systemctl start kv", "/opt/kv/run.sh"])
def test_a_launcher_starts_on_the_forced_copy(command):
    host = data_only_hosts.in_container(stopped(0), replace(DOCKER, start=command))
    staging = bump.stage_forced(host, RECOVERY, needs_login=False)
    starting = bump.start_on_forced(host, RECOVERY)
    assert titles_of("test_force_copy[a]", staging)[-1] == "Run etcd with --force-new-cluster on a copy in a sandbox"
    assert titles_of(FORCE, starting)[-1] == START_ON_COPY
    assert titles_of(JOIN, [*staging, *starting])[-1] == START_ON_COPY


def test_a_bumped_copy_names_the_flag_only_if_it_was_forced():
    record = DatabaseBump(0, 0, 1000)
    [forced] = titles_of(RESTART, bump.stage(stopped(0), RECOVERY, record, Force("", False, False, False)))
    [unforced] = titles_of(RESTART, bump.stage(stopped(0), RECOVERY, record))
    assert forced.startswith("Run etcd with --force-new-cluster on a copy in a sandbox, raise its revision by 1000")
    assert unforced == "Raise the revision of a copy by 1000, and compact its history"


def test_the_force_of_one_host_does_not_name_the_start_of_another():
    *enabling, start = etcd.force_new_cluster(stopped(0))
    assert titles_of(JOIN, [*enabling, replace(start, host="other")])[-1] == "Start etcd.service"


def test_keys_that_are_deleted_through_the_wal_are_named():
    removal = RemoveKeys("a", "/wal", None, "/aside", (b"/service/pg/leader",), (b"/service/pg/sync",), 1)
    assert titles_of(RESTART, [removal]) == ["Delete keys through the WAL: /service/pg/leader, /service/pg/sync"]


def test_the_recorded_example_lists_its_forced_start(tmp_path):
    with tarfile.open(PROJECT / "examples/recorded-run.tar.xz") as archive:
        (tmp_path / "journal.jsonl").write_bytes(archive.extractfile("recorded-run/journal.jsonl").read())
    section = render_page(read_report(tmp_path)).partition('<section id="changes">')[2].partition("</section>")[0]
    assert section.count(START_ON_COPY) == 1  # The example has a revision bump.
    assert "systemctl start etcd.service" in section
