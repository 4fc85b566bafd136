"""A process that is not the member is named, and is not taken for it."""

import os
import shutil
import socket
import subprocess
from dataclasses import replace

import pytest

from requorum.hosts.diagnosis.addresses import without_foreign_response
from requorum.hosts.diagnosis.preflight.start_failures import port_conflicts
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.member_process import is_other_etcd
from requorum.hosts.launchers.facts.process import OpenFile, Process
from requorum.hosts.survey.responder import with_own_response
from requorum.remote.probes.ports import LISTENERS, Listener, parse_listeners
from tests.unit.builders import (
    CLUSTER,
    data,
    healthy,
    healthy_api,
    inventory,
    machine,
    members,
    name,
    parse_conf,
    process,
    stopped,
    survey,
)
from tests.unit.hosts.diagnosis.messages import codes, text
from tests.unit.pods import container_unit

SHELL = "/user.slice/user-0.slice/session-4.scope"


def etcd(flags: str, directory: str, suffix: str = "", group: str = SHELL) -> Process:
    return Process(200, 1, ("etcd", *flags.split()), {}, group, (OpenFile(9, f"{directory}/member/snap/db{suffix}"),))


def running(*processes: Process) -> HostFacts:
    listeners = (Listener(2379, 200, "etcd"), Listener(2380, 100, "etcd"))
    return replace(stopped(2), processes=processes, machine=machine(2, listeners=listeners))


@pytest.mark.parametrize("beside", [(), (process(),)], ids=["alone", "next to the member"])
@pytest.mark.parametrize(
    "other",
    [
        etcd("", "/root/default.etcd"),
        etcd("", "/root/default.etcd", " (deleted)"),
        etcd("--name m2", "/root/m2.etcd"),
        etcd("--data-dir /tmp/test", "/tmp/test"),
        etcd("--config-file test.yaml", "/tmp/test"),
        etcd("--data-dir /var/lib/etcd", "/var/lib/etcd", " (not seen from the host)", "/system.slice/docker-1.scope"),
        # The deleted files of another container must not be put into the member's directory.
        etcd("--data-dir /var/lib/etcd", "/var/lib/etcd", " (deleted)", "/system.slice/docker-1.scope"),
    ],
)
def test_other_etcd_is_named_with_its_port(other: Process, beside: tuple[Process, ...]) -> None:
    found = diagnose(inventory(), survey(healthy(0), healthy(1), running(other, *beside)))
    assert (codes(found), found.acts) == ([("second-etcd-process", name(2))], False)
    assert "process 200 (data directory /" in text(found)
    assert "port 2379," in text(found)
    assert "mv " not in text(found)


@pytest.mark.parametrize(
    "own",
    [
        etcd("--data-dir /var/lib/etcd", "/srv/moved"),
        etcd("--config-file /etc/etcd/etcd.conf", "/srv/moved"),
        etcd("--config-file copy.yaml", "/var/lib/etcd", " (deleted)"),
        etcd("--config-file old.yaml", "/srv/moved", group="/system.slice/etcd.service"),
    ],
)
def test_member_whose_data_is_gone_is_still_the_member(own: Process) -> None:
    found = diagnose(inventory(), survey(healthy(0), healthy(1), running(own)))
    assert ("data-dir-deleted", name(2)) in codes(found)


def test_response_of_another_etcd_is_discarded() -> None:
    other = etcd("", "/root/default.etcd")
    assert not without_foreign_response(replace(healthy(2), processes=(other,))).api.is_healthy
    assert without_foreign_response(replace(healthy(2), processes=(other, process()))).api.is_healthy


def test_response_is_discarded_if_another_etcd_has_the_port() -> None:
    host = running(etcd("", "/root/default.etcd"), process())
    assert without_foreign_response(replace(host, api=healthy(2).api)).api.status is None


@pytest.mark.parametrize("is_launcher_running", [False, True])
def test_default_name_counts_only_while_the_launcher_runs(is_launcher_running: bool) -> None:
    host = healthy(2) if is_launcher_running else stopped(2)
    host = replace(host, conf=parse_conf("ETCD_DATA_DIR=/kv\n"))
    assert is_other_etcd(host, etcd("--data-dir /srv/other", "/srv/other")) is not is_launcher_running


def behind_proxy(cluster: int) -> HostFacts:
    """Return host 2 with the answer of a cluster that lists neither its name nor its peer URL."""
    host = machine(2, listeners=(Listener(2379, 7, "haproxy"),))
    return with_own_response(
        replace(healthy(2), api=healthy_api(7, members(7), cluster=cluster), machine=host), lambda _: data(2)
    )


def test_answer_of_another_cluster_is_named_with_the_holder_of_the_port() -> None:
    host = replace(behind_proxy(0xABC), data=data(2))
    diagnosis = diagnose(inventory(), survey(healthy(0), healthy(1), host))
    assert codes(diagnosis) == [("port-in-use", name(2))]
    assert "cluster abc answers" in text(diagnosis)
    assert "Process 7 (haproxy) has port 2379" in text(diagnosis)


def test_answer_that_fits_the_data_counts_behind_a_proxy() -> None:
    assert behind_proxy(CLUSTER).api.is_healthy


def test_any_program_on_the_port_is_named() -> None:
    listeners = (Listener(22, 5, "sshd"), Listener(2379, 7, "haproxy"))
    [problem] = port_conflicts(replace(stopped(0), machine=machine(0, ports=frozenset({2379}), listeners=listeners)))
    assert problem.summary == "Another process listens on port 2379. Process 7 (haproxy) has port 2379."


@pytest.mark.skipif(not shutil.which("ss"), reason="needs ss")
def test_listeners_are_read() -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        found = parse_listeners(subprocess.check_output(["bash", "-c", LISTENERS], text=True))
        assert (server.getsockname()[1], os.getpid()) in [(one.port, one.pid) for one in found]


@pytest.mark.parametrize(("group", "is_other"), [(SHELL, True), ("/system.slice/docker-1.scope", False)])
def test_a_containers_configuration_file_may_have_any_path(group, is_other):
    """Only the place in which the process runs can then tell it from the member."""
    candidate = etcd("--config-file /conf/etcd.yaml", "/data", group=group)
    assert is_other_etcd(replace(running(candidate), unit=container_unit()), candidate) == is_other


def test_an_exiting_process_may_be_the_member_whose_data_was_moved():
    """The kernel no longer shows its arguments, so nothing says that it was started with other settings."""
    exiting = replace(etcd("", "/srv/moved"), argv=())
    assert not is_other_etcd(running(exiting), exiting)
