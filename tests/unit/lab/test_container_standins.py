"""The parts of the fake docker and node service that can be tested without a host."""

import ctypes
import json
import re
import threading
import time
from collections.abc import Callable
from dataclasses import asdict
from pathlib import Path
from threading import Event
from typing import ClassVar

import pytest
import yaml

from lab import LabError, Spec, etcd_files, inventory, pods, runtimes, state
from lab.spec import hosts_of
from lab.standins import containers, docker_show, manifests, node_service

HOSTS = hosts_of(Spec(topology="static-pod"), 3)


def test_both_manifest_layouts_are_equivalent() -> None:
    parsed = yaml.safe_load(pods.etcd_manifest(HOSTS[1]))
    assert parsed == yaml.safe_load(pods.etcd_manifest(HOSTS[0]).replace(HOSTS[0].address, HOSTS[1].address))
    container = parsed["spec"]["containers"][0]
    assert container["args"] == ["#!/bin/sh\nset -o allexport\nsource /etc/etcd/etcd.conf\nexec etcd\n"]
    # The OpenShift 3.11 guide extracts the address this way.
    lines = [line for line in pods.etcd_manifest(HOSTS[1]).splitlines() if "https" in line]
    assert [line.split("/")[2] for line in lines] == [f"{HOSTS[1].address}:2379"]


def test_a_directory_is_read_as_the_kubelet_reads_it(tmp_path: Path, capfd: pytest.CaptureFixture[str]) -> None:
    text = pods.etcd_manifest(HOSTS[0])
    (tmp_path / "etcd.yaml").write_text(text)
    (tmp_path / ".hidden.yaml").write_text(text)
    (tmp_path / "folder").mkdir()
    (tmp_path / "zz.bak").write_text(text.replace("name: master-etcd", "name: other"))
    (tmp_path / "etcd.yaml.old").write_text(text)
    (tmp_path / "broken").write_text("kind: [")
    (tmp_path / "list").write_text("- a\n")
    (tmp_path / "poor").write_text("kind: Pod\napiVersion: v1\nmetadata: {}\n")
    found = manifests.read_folder(tmp_path)
    assert [re.sub(r"^(master-etcd|other)-.*", r"\1", pod.name) for pod in found] == ["master-etcd", "other"]
    stderr = capfd.readouterr().err
    assert stderr.count("Can't process manifest file") == 3
    assert stderr.count("duplicate pod name") == 1
    assert manifests.read_folder(tmp_path / "absent") == []


def test_the_pod_uid_changes_with_content_but_not_comments(tmp_path: Path) -> None:
    path = tmp_path / "etcd.yaml"
    path.write_text(pods.etcd_manifest(HOSTS[0]))
    first = manifests.read(path)
    path.write_text("# a comment\n" + pods.etcd_manifest(HOSTS[0]))
    assert manifests.read(path) == first
    path.write_text(pods.etcd_manifest(HOSTS[0]).replace("initialDelaySeconds: 45", "initialDelaySeconds: 46"))
    assert manifests.read(path).uid != first.uid
    program = first.programs[0]
    assert program.command[:2] == ("/bin/sh", "-c")
    assert program.volumes[0] == ("/etc/etcd/", "/etc/etcd/", True)
    assert program.probe is not None
    assert (program.probe.delay, program.probe.period, program.probe.failures) == (45, 10, 3)
    assert program.probe.command[-1] == "cluster-health"


def test_back_off_doubles_up_to_its_maximum(monkeypatch: pytest.MonkeyPatch) -> None:
    now = 1000.0
    monkeypatch.setattr("time.time", lambda: now)
    backoff = node_service.Backoff(10, 300)
    waits = []
    for _ in range(8):
        left = backoff.left(now)  # the container exits at once
        waits.append(left)
        now += left
        backoff.started()
    assert waits == [0, 10, 20, 40, 80, 160, 300, 300]
    assert backoff.left(now + 601) == 0  # it ran for more than ten minutes


class NoInotify:
    """A libc with no inotify instances left."""

    def inotify_init1(self, flags: int) -> int:
        return -1


def test_without_inotify_the_directory_is_rescanned(monkeypatch: pytest.MonkeyPatch) -> None:
    waited: list[float] = []
    monkeypatch.setattr(ctypes, "CDLL", lambda *_, **__: NoInotify())
    monkeypatch.setattr(time, "sleep", waited.append)
    node_service.Folder().wait(node_service.times()["rescan"])
    assert waited == [20]


class StopLoopError(Exception):
    """Raised to break out of the node service's main loop."""


class SynchronousThread:
    """A fake thread that runs its target synchronously."""

    def __init__(self, target: Callable[..., None], args: tuple[object, ...], daemon: bool) -> None:
        self.start = lambda: target(*args)


class FakeWorker:
    """A worker that runs nothing."""

    known: ClassVar[list[FakeWorker]] = []

    def __init__(self, pod: manifests.Pod, timing: dict[str, object]) -> None:
        self.pod, self.unwanted, self.left = pod, Event(), False
        self.known.append(self)

    def start(self) -> None:
        """Do nothing; a real worker would run the pod."""

    def end(self) -> None:
        self.unwanted.set()

    def leave(self) -> None:
        self.left = True
        self.unwanted.set()

    def is_alive(self) -> bool:
        return True


@pytest.mark.parametrize("api_responds", [True, False], ids=["API server responds", "no API server since startup"])
def test_a_rescan_notices_a_move_without_an_event(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, api_responds: bool
) -> None:
    """If an event is lost or precedes the watch, the rescan notices the move within 20 s.

    Without an API server, the pod's containers are left running.
    """
    manifest, waited = tmp_path / "etcd.yaml", list[float]()
    manifest.write_text(pods.etcd_manifest(HOSTS[0]))
    monkeypatch.setattr(FakeWorker, "known", [])
    monkeypatch.setattr(node_service, "FOLDER", tmp_path)
    monkeypatch.setattr(node_service, "Worker", FakeWorker)
    monkeypatch.setattr(node_service.containers, "SOCKET", tmp_path)
    monkeypatch.setattr(node_service.containers, "STATE", tmp_path / "none")
    monkeypatch.setattr(node_service.node_exec, "serve", lambda: None)

    def keep(wanted: object, ready: Event) -> None:
        if api_responds:
            ready.set()

    monkeypatch.setattr(node_service.node_mirror, "keep", keep)
    monkeypatch.setattr(threading, "Thread", SynchronousThread)

    def wait(self: object, seconds: float) -> None:
        waited.append(seconds)
        if len(waited) == 2:
            raise StopLoopError
        manifest.unlink()

    monkeypatch.setattr(node_service.Folder, "wait", wait)
    monkeypatch.setattr(ctypes, "CDLL", lambda *_, **__: NoInotify())
    with pytest.raises(StopLoopError):
        node_service.main()
    assert [(one.unwanted.is_set(), one.left) for one in FakeWorker.known] == [(True, not api_responds)]
    # The service polls more often while a pod is stopping, and until an API server has responded.
    assert waited == [20 if api_responds else 2, 0.5]


def test_options_are_parsed_as_docker_does() -> None:
    flags, values = "a,all q,quiet", "f,filter n,last t,time"
    given, rest = docker_show.options_of(
        ["-aq", "--filter", "x=1", "-fy=2", "--filter=z", "-n3", "name"], flags, values
    )
    assert given == {"a": ["true"], "q": ["true"], "f": ["x=1", "y=2", "z"], "n": ["3"]}
    assert rest == ["name"]
    given, rest = docker_show.options_of(["-t", "30", "id", "--all"], flags, values, first_only=True)
    assert (given, rest) == ({"t": ["30"]}, ["id", "--all"])
    for words in (["-x"], ["--nonsense"], ["--filter"]):
        with pytest.raises(docker_show.RefusedError):
            docker_show.options_of(words, flags, values)


def test_container_filters_and_templates(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(containers, "STATE", tmp_path)
    one = containers.Container("ab" * 32, "etcd_container", "etcd", ["etcd", "a b"], {}, 0.0, {"x/y": "1"})
    one.place.mkdir()
    assert one.running
    assert docker_show._matches(one, "label=x/y")
    assert docker_show._matches(one, "label=x/y=1")
    assert not docker_show._matches(one, "label=x/y=2")
    assert docker_show._render('{{.ID}} {{ .Label "x/y" }}|{{.Label "z"}}', one, False) == f"{'ab' * 6} 1|"
    (one.place / "ended").write_text("killed TERM\n")
    assert one.ended is not None
    assert one.ended[0] == 143
    assert docker_show._matches(one, "status=exited")
    with pytest.raises(docker_show.RefusedError):
        docker_show._render("{{.Nonsense}}", one, False)
    with pytest.raises(docker_show.RefusedError):
        docker_show._matches(one, "nonsense=1")


def test_logs_with_timestamps(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capfdbinary: pytest.CaptureFixture[bytes]
) -> None:
    monkeypatch.setattr(docker_show.containers, "STATE", tmp_path)
    one = docker_show.Container("1" * 64, "etcd", "etcd", ["etcd"], {}, 0.0)
    one.place.mkdir()
    (one.place / "config.json").write_text(json.dumps(asdict(one)))
    (one.place / "ended").write_text("exited 0\n")
    old, new = "2026-11-25 09:12:03.123456 I | raft: lost leader", '{"level":"info","ts":"2026-11-25T09:12:04.123Z"}'
    (one.place / "stderr").write_text(f"begun\n{old}\n{new}\n")
    assert docker_show.logs(["--tail", "3", "--timestamps", "etcd"]) == 0
    assert capfdbinary.readouterr().err.decode().splitlines() == [
        "1970-01-01T00:00:00.000000000Z begun",
        f"2026-11-25T09:12:03.123456000Z {old}",
        f"2026-11-25T09:12:04.123000000Z {new}",
    ]


def test_topologies_in_containers() -> None:
    for topology in ("static-pod", "container"):
        Spec(topology=topology, release="bullseye").validate()
        with pytest.raises(LabError, match=r"data_dir (.|\n)*exec_start"):
            Spec(topology=topology, data_dir="/srv/etcd", exec_start="plain").validate()
        assert "\nETCD_ENABLE_V2=true\n" in etcd_files.conf(Spec(topology=topology), HOSTS, HOSTS[0])
    with pytest.raises(LabError, match="quoted"):
        Spec(topology="container", quoted=True).validate()
    assert runtimes.of(Spec(topology="colocated")) == runtimes.of(Spec()) == runtimes.SERVICE
    written = inventory.text(state.Record(Spec(topology="static-pod"), 3, "/"))
    assert list(yaml.safe_load(written)["masters"]["hosts"]) == [host.name for host in HOSTS]
    assert "masters" not in yaml.safe_load(inventory.text(state.Record(Spec(topology="container"), 3, "/")))


def test_a_lab_from_another_version_is_reported(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("REQUORUM_LAB_STATE", str(tmp_path))
    record = state.Record(Spec(), 7, "/")
    record.save()
    path = record.directory / "lab.json"
    path.write_text(path.read_text().replace('"members"', '"mumbers"'))
    with pytest.raises(LabError, match="another version"):
        state.load("lab")
    assert state.networks() == {7}


def test_a_move_is_noticed_at_once(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    """inotify reports the move, well before the next rescan."""
    (tmp_path / "pods").mkdir()
    (tmp_path / "etcd.yaml").touch()
    monkeypatch.setattr(node_service, "FOLDER", str(tmp_path / "pods"))
    folder, since = node_service.Folder(), time.monotonic()
    (tmp_path / "etcd.yaml").rename(tmp_path / "pods/etcd.yaml")
    folder.wait(60)
    assert time.monotonic() - since < 30
