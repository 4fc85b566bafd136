"""Data that only etcd can see: through a volume, a pod's hostPath, or BindPaths=.

If it were reported as gone, a member with older data would be forced.
"""

from dataclasses import replace
from pathlib import Path

import pytest

from requorum.etcd.config.model import Launch, variable_of
from requorum.hosts.diagnosis.hazards.deleted_data import check_data_directory
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.member_process import process_with_detached_files
from requorum.hosts.launchers.containers.manifest import ManifestError
from requorum.hosts.launchers.containers.mounts import remapped_directories
from requorum.hosts.launchers.facts.process import OpenFile
from requorum.hosts.launchers.facts.runtime import MANIFEST
from requorum.hosts.runtimes.registry import parse_unit
from requorum.hosts.survey.surveyor import Surveyor
from requorum.run.verdict import Verdict
from tests.unit.builders import (
    conf,
    data,
    emptied,
    healthy,
    inventory,
    name,
    parse_conf,
    process,
    stopped,
    survey,
)
from tests.unit.hosts.launchers.facts.runtime_outputs import RUN, TEXTS, of_pod, of_unit
from tests.unit.hosts.survey.counted_host import SAMPLE, Counted, deaf, printed

AS_INSTALLED = "-v /var/lib/etcd/:/var/lib/etcd/:z"
HOST_PATH = "path: /var/lib/etcd\n"


def by_container(volume: str, run: str = RUN) -> str:
    """Return the unit output of a container that has `volume` instead of the usual one."""
    assert AS_INSTALLED in run
    return of_unit("container", "etcd_container.service", run.replace(AS_INSTALLED, volume))


def by_pod(path: str, text: str = TEXTS[0]) -> str:
    """Return the unit output of a pod whose data is in the host directory `path`."""
    assert HOST_PATH in text
    return of_pod(MANIFEST, text.replace(HOST_PATH, f"path: {path}\n"))


def by_service(binds: str) -> str:
    return f"{printed('stopped')['unit']['stdout']}\nBindPaths={binds}\n"


def surveyed(folder: Path, runs: str, *, log: bool = False) -> HostFacts:
    """Survey a recorded host whose etcd is down. `log` is whether its data directory shows a WAL."""
    for alive, down in (("ActiveState=active", "ActiveState=inactive"), ("SubState=running", "SubState=dead")):
        runs = runs.replace(alive, down)
    outputs = printed("healthy") | printed("emptied")
    outputs["machine"]["stdout"] = str(outputs["machine"]["stdout"]).replace("data_wal=0", f"data_wal={int(log)}")
    outputs["unit"]["stdout"] = runs
    found = Surveyor({name(2): Counted(said=outputs, data=folder / "data")}, "/backup").all()[name(2)]  # type: ignore[dict-item]
    assert isinstance(found, HostFacts)
    return found


@pytest.mark.parametrize("kind", ["container", "pod", "service"])
def test_data_that_only_etcd_sees_is_not_reported_as_gone(tmp_path: Path, kind: str) -> None:
    """The advised mount makes it readable. Until then, not even an older copy in its place is trusted."""
    ssd, place = tmp_path / "ssd", tmp_path / "data"
    deaf(ssd, SAMPLE.segments("m0"))
    place.mkdir()
    runs = {
        "container": by_container(f"-v {ssd}/:{place}/:z"),
        "pod": by_pod(f"{ssd}/", TEXTS[0].replace("mountPath: /var/lib/etcd/", f"mountPath: {place}/")),
        "service": by_service(f"{ssd}:{place}:rbind"),
    }[kind]
    for log in (False, True):
        settings = conf(2, ETCD_DATA_DIR=str(place))  # the recording has another address
        host = replace(surveyed(tmp_path, runs, log=log), conf=settings)
        found = diagnose(inventory(), survey(stopped(0, data(0, last=(2, 90))), emptied(1), host))
        assert (found.verdict, found.acts) == (Verdict.UNPROVEN, False)
        assert f"`mount --bind {ssd} {place}`" in "\n".join((*found.proof, *found.advice))
    place.rmdir()
    place.symlink_to(ssd)  # stands in for the bind mount
    seen = surveyed(tmp_path, runs, log=True)
    assert (seen.machine.bound, seen.data and (seen.data.error, seen.data.last)) == ("", ("", (2, 185)))


@pytest.mark.parametrize(
    ("runs", "there"),
    [
        (by_container(AS_INSTALLED), ""),
        (by_container("-v /srv/etcd:/var/lib/etcd:z"), "/srv/etcd"),
        (by_container("--volume=/srv/etcd/:/var/lib/etcd/"), "/srv/etcd"),
        (by_container("-v/srv:/var/lib"), "/srv/etcd"),
        (by_container("-v /srv:/var/lib -v /var/lib/etcd:/var/lib/etcd"), ""),
        (by_container("-v /var/lib/etcd:/var/lib/etcd -v /srv:/var/lib"), ""),
        (by_container("-v /:/rootfs:ro -v /srv:/srv"), ""),
        (by_container("--mount type=bind,source=/srv/etcd,target=/var/lib/etcd"), "/srv/etcd"),
        (by_container("--mount=type=bind,src=/srv/etcd,dst=/var/lib/etcd,ro"), "/srv/etcd"),
        (by_container("-v etcd:/var/lib/etcd"), "/var/lib/docker/volumes/etcd/_data"),
        (
            by_container("-v etcd:/var/lib/etcd", RUN.replace("docker", "podman")),
            "/var/lib/containers/storage/volumes/etcd/_data",
        ),
        (by_container("-v ${ETCD_DATA_DIR}:${ETCD_DATA_DIR}:z"), ""),
        (by_container("-v ${HERE}:/var/lib/etcd:z"), "${HERE}"),
        (by_container('-v "/var/lib/etcd:/var/lib/etcd:z"'), ""),
        (by_service("/srv/etcd:/var/lib/etcd:rbind"), "/srv/etcd"),
        (by_service("/x:/y -/srv:/var/lib:norbind"), "/srv/etcd"),
        (by_service("/var/lib/etcd:/var/lib/etcd:rbind"), ""),
        (by_service(""), ""),
        *((by_pod("/var/lib/etcd/", text), "") for text in TEXTS),
        *((by_pod("/srv/etcd/", text), "/srv/etcd") for text in TEXTS),
        (by_pod("/srv", TEXTS[0].replace("name: master-data\n", "name: master-data\n       subPath: a\n", 1)), "/srv/a"),
    ],
)  # fmt: skip
def test_host_directory_is_resolved(runs: str, there: str) -> None:
    read = parse_conf("ETCD_DATA_DIR=/var/lib/etcd/\n")
    assert list(remapped_directories(read, parse_unit(runs).volumes)) == ([(there, "/var/lib/etcd")] if there else [])


@pytest.mark.parametrize("kind", ["container", "openshift", "kubeadm"])
@pytest.mark.parametrize("setting", ["data-dir", "wal-dir"])
def test_a_directory_outside_every_volume_is_refused(kind: str, setting: str) -> None:
    """The member serves, and has files open that the host does not show. No mount is at fault."""
    unit = parse_unit(by_container(AS_INSTALLED) if kind == "container" else by_pod("/var/lib/etcd"))
    hidden = replace(process(), only_open=(OpenFile(7, "/var/lib/etcd-new/0.wal (not seen from the host)"),))
    host = replace(healthy(0), unit=unit)
    assert check_data_directory(host) == []
    settings = conf(0, **{variable_of(setting): "/var/lib/etcd-new"})
    if kind == "kubeadm":
        settings = replace(settings, launch=Launch("etcd", image="etcd", volumes=unit.volumes))
    host = replace(host, conf=settings, processes=(hidden,))
    diagnosis = diagnose(inventory(), survey(host, healthy(1), healthy(2)))
    [problem] = diagnosis.problems
    assert (diagnosis.verdict, problem.code) == (Verdict.UNPROVEN, "data-in-container")
    assert check_data_directory(host) == [problem]
    assert "/var/lib/etcd-new" in problem.summary
    assert kind == "container" or "master-data (hostPath /var/lib/etcd, " in problem.summary
    assert "mounted over" not in "".join((*diagnosis.proof, *diagnosis.advice))


def test_separate_wal_directory_in_a_volume() -> None:
    read = parse_conf("ETCD_DATA_DIR=/var/lib/etcd\nETCD_WAL_DIR=/fast/wal\n")
    found = parse_unit(by_container(f"{AS_INSTALLED} -v /srv/nvme:/fast"))
    assert list(remapped_directories(read, found.volumes)) == [("/srv/nvme/wal", "/fast/wal")]


@pytest.mark.parametrize("inner", ["member", "member/wal", "member/snap"])
def test_volume_inside_the_data_directory(inner: str) -> None:
    """The host's directory at that path is empty, so the member would look emptied."""
    read, place = parse_conf("ETCD_DATA_DIR=/var/lib/etcd/\n"), f"/var/lib/etcd/{inner}"
    for source, found in (("/srv/fast", [("/srv/fast", place)]), (place, [])):
        runs = by_container(f"{AS_INSTALLED} -v {source}:{place} -v /srv/b:/var/lib/etcd/backups")
        assert list(remapped_directories(read, parse_unit(runs).volumes)) == found


def test_invalid_volumes_are_refused() -> None:
    with pytest.raises(ManifestError, match=f"{MANIFEST}, line 16: expected valid Kubernetes volumes"):
        parse_unit(by_pod("/srv", TEXTS[0].replace("mountPath: /etc/etcd/", "at: /etc/etcd/")))


@pytest.mark.parametrize(("path", "gone"), [("/member/snap/db", False), ("/member/snap/db (deleted)", True)])
def test_running_member_with_a_volume_has_not_lost_its_data(path: str, gone: bool) -> None:
    """The host's directory at that path does not show its files, but they are not deleted."""
    host = replace(healthy(0), processes=(replace(process(), only_open=(OpenFile(9, path),)),))
    assert process_with_detached_files(host)
    bound = replace(host, machine=replace(host.machine, bound="/srv/etcd /var/lib/etcd"))
    assert bool(process_with_detached_files(bound)) == gone
