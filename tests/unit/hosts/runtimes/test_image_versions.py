"""The etcd version in an image may be unknown until its binaries are extracted."""

from dataclasses import replace
from pathlib import PurePosixPath

import pytest

from requorum.hosts import operations
from requorum.hosts.diagnosis.preflight.hosts import (
    check_host,
    check_image_version,
    check_joinable,
    unknown_version_notes,
)
from requorum.hosts.diagnosis.preflight.start_failures import down_reasons
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.launchers.facts.runtime import ASIDE, PARKED
from requorum.hosts.launchers.facts.service import Unit
from requorum.hosts.runtimes.image_tools import ExtractTools, RemoveTools
from tests.unit.builders import emptied, facts, healthy, machine, name
from tests.unit.hosts.runtimes.versioned_images import CONTAINER_HOST
from tests.unit.pods import POD, container_unit, pod_unit

ONE = name(0)
POD_HOST = facts(0, unit=pod_unit())


def test_tools_are_extracted_whether_or_not_the_host_has_data() -> None:
    """A minute after a pod is fenced, even the log that shows its version is gone."""
    for unit_ in (pod_unit(), container_unit()):
        gone = replace(emptied(0), unit=unit_)
        assert operations.image_tools.extract_tools(gone) == [ExtractTools(ONE, gone.image)]
    assert operations.image_tools.extract_tools(POD_HOST) == [ExtractTools(ONE, POD.manifest.image)]
    assert operations.image_tools.extract_tools(CONTAINER_HOST) == [ExtractTools(ONE, "IMAGE")]
    assert operations.image_tools.extract_tools(facts(0)) == operations.image_tools.extract_tools(emptied(0)) == []
    assert operations.image_tools.remove_tools(POD_HOST) == [RemoveTools(ONE)]
    assert operations.image_tools.remove_tools(facts(0)) == []


def unknown_version(unit: Unit, *, client: str = "") -> HostFacts:
    """Return a fenced, emptied host without tools, container or log. It may have an etcdctl of its own."""
    host = replace(emptied(0).machine, ports=frozenset(), etcd_version="", etcdctl_version=client)
    return replace(emptied(0), unit=unit, machine=host)


@pytest.mark.parametrize("unit", [pod_unit(), pod_unit(PARKED), pod_unit(ASIDE), container_unit("inactive/dead")])
def test_unknown_version_is_a_note_and_not_a_problem(unit: Unit) -> None:
    for host in (unknown_version(unit), unknown_version(unit, client="3.3.11")):
        assert check_host(host, PurePosixPath("/backup")) == []
        assert check_joinable(host, healthy(1), ()) == check_joinable(replace(healthy(1), name="b"), host, ()) == []
        [note] = unknown_version_notes(host)
        assert f"in the image {host.image} is not known yet" in note
        assert not any("install" in str(line).lower() for line in [note, *down_reasons(host)])
    assert unknown_version_notes(replace(host, machine=machine(0))) == unknown_version_notes(facts(0)) == []


def read(version: str, client: str = "3.4.23") -> HostFacts:
    found = unknown_version(pod_unit(PARKED))
    return replace(found, machine=replace(found.machine, etcd_version=version, etcdctl_version=client))


@pytest.mark.parametrize(
    ("host", "joins", "expected"),
    [
        (read("3.4.30"), True, ""),
        (read("3.5.16"), False, ""),
        (read("3.5.16"), True, "etcd is 3.5.16 here and 3.4.23 on etcd-1.example.com"),
        (read("3.1.20"), True, "supports etcd 3.2 and later 3.x"),
        (read("", "3.4.23"), True, f"Docker can run the image {POD.manifest.image}"),
        (read("3.4.23", ""), True, "set `etcd.bin_dir`"),
    ],
)
def test_version_is_checked_once_it_is_known(host: HostFacts, joins: bool, expected: str) -> None:
    found = check_image_version(host, healthy(1), joins=joins)
    assert "etcd-client" not in str(found)
    assert "etcd-server" not in str(found)
    if not expected:
        assert found == []
    else:
        [problem] = found
        assert expected in str(problem)


def with_host_binary(version: str) -> HostFacts:
    """Return a host that uses its own etcd because extraction from the image failed."""
    host = read(version)
    return replace(host, machine=replace(host.machine, uses_host_binary=True))


def test_host_binary_is_not_checked_before_extraction_is_tried() -> None:
    """Otherwise the host's old etcd would be refused forever, before the step that retries the extraction."""
    old = with_host_binary("3.1.20")
    assert check_host(old, PurePosixPath("/backup")) == []
    assert check_joinable(old, healthy(1), ()) == check_joinable(replace(healthy(1), name="b"), old, ()) == []
    [note] = unknown_version_notes(old)
    assert "Neither its binary nor its log" in note
    assert "The host's own etcd is 3.1.20" in note
    assert (old.version_unknown, old.version_unconfirmed) == (False, True)


@pytest.mark.parametrize(
    ("now", "expected"),
    [(with_host_binary("3.1.20"), "supports etcd 3.2"), (with_host_binary("3.5.16"), "3.5.16 here and 3.4.23 on")],
)
def test_host_binary_is_checked_after_extraction_has_failed(now: HostFacts, expected: str) -> None:
    [problem] = check_image_version(now, healthy(1), joins=True)
    assert expected in str(problem)
    assert "is the host's own etcd" in problem.remedy
    assert f"the image {now.image} could not be extracted" in problem.remedy


def test_unchanged_survivor_version_needs_no_new_plan() -> None:
    assert check_image_version(with_host_binary("3.4.23"), with_host_binary("3.4.23"), joins=False) == []
    assert check_image_version(read("3.4.23"), with_host_binary("3.4.23"), joins=False) == []
    [problem] = check_image_version(read("3.4.23"), with_host_binary("3.5.16"), joins=False)
    assert problem.code == "version-found-late"


def test_newly_known_survivor_version_needs_a_new_plan() -> None:
    [problem] = check_image_version(read("3.4.23"), unknown_version(pod_unit(PARKED)), joins=False)
    assert problem.code == "version-found-late"
    assert check_image_version(replace(read("3.4.23"), name="b"), unknown_version(pod_unit(PARKED)), joins=True) == []
