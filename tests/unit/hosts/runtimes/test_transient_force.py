"""The forced start of a unit, for every source of settings."""

import base64
import stat
from pathlib import Path

import pytest

from requorum.etcd.config.traced import Span
from requorum.etcd.config.unit_force import last_drop_in
from requorum.hosts.changes.config import SetForce
from requorum.hosts.changes.files import AssembleFile
from requorum.hosts.changes.service import StartEtcd
from requorum.hosts.runtimes.registry import runtime_of
from requorum.remote.recording import recorded_command
from requorum.remote.script import UNLISTED
from requorum.run.change import ChangeFailedError
from tests.unit.etcd.units import CONF, IMAGE, LAYOUTS, OWN, RUN, unit, variables
from tests.unit.hosts.runtimes.unit_hosts import UNIT, host_with
from tests.unit.local_shell import LocalShell


@pytest.mark.parametrize("layout", LAYOUTS)
def test_a_reboot_removes_the_force_and_unforce_removes_all_of_it(layout: str) -> None:
    host = host_with(LAYOUTS[layout][1])
    runtime = runtime_of(host)
    written = [change.writes for change in runtime.force(host) if change.writes]
    removed = [change.removes for change in runtime.unforce(host) if change.removes]
    assert runtime.obstacles(host) == []
    assert not any(isinstance(change, SetForce) for change in runtime.force(host))
    assert all(path.startswith("/run/") for path in written)
    assert sorted(removed) == sorted(written)
    first, last = f"/run/systemd/system/{UNIT}.d/requorum-force.conf", last_drop_in(UNIT)
    assert first in written
    if last in written:  # a survey looks for the first one
        assert written.index(first) < written.index(last)
        assert removed.index(last) < removed.index(first)


@pytest.mark.parametrize(("extra", "by_conf"), [("", True), ("ETCD_FORCE_NEW_CLUSTER=false\n", False)])
def test_a_container_is_forced_through_etcd_conf_only_if_that_works(extra: str, by_conf: bool) -> None:
    host = host_with({OWN: unit(f"{RUN} --env-file={CONF} {IMAGE}"), CONF: variables() + extra})
    assert runtime_of(host).obstacles(host) == []
    assert (SetForce(host.name, present=True) in runtime_of(host).force(host)) == by_conf


@pytest.mark.parametrize(("line", "poll"), [("Type=notify", False), ("Type=simple", True), ("", True)])
def test_etcd_is_polled_unless_it_notifies(line: str, poll: bool) -> None:
    host = host_with({OWN: unit(line, "ExecStart=/usr/bin/etcd")})
    assert runtime_of(host).start(host, 0) == [StartEtcd(host.name, unit=UNIT, poll=poll)]


def test_a_flag_with_its_variable_is_an_obstacle_from_3_4() -> None:
    host = host_with(LAYOUTS["rhel"][1], "3.4.23")
    [problem] = runtime_of(host).obstacles(host)
    assert "sets both --name and ETCD_NAME, --data-dir and ETCD_DATA_DIR" in problem.summary
    assert problem.code == "flag-and-variable"


def copy_of(original: Path, text: str) -> AssembleFile:
    path, at = str(original), text.index("false")
    parts: list[Span | str] = [Span(path, 0, at), "true", Span(path, at + len("false"), len(text))]
    copy = str(original.parent / "copies" / "1.yml")
    return AssembleFile.of("host", copy, parts, {path: text}, {}, like=path, reader_of=str(original.parent))


def test_a_copy_is_assembled_on_the_host_and_is_as_private_as_the_original(tmp_path: Path) -> None:
    original, text = tmp_path / "etcd.yml", "# Größe\nforce-new-cluster: false\nauth-token: hunter2\n"
    original.write_text(text)
    original.chmod(0o640)
    change = copy_of(original, text)
    assert [change.do(LocalShell()), change.do(LocalShell())] == [True, False]
    copy = Path(change.path)
    assert copy.read_text() == text.replace("false", "true")
    assert [stat.S_IMODE(path.stat().st_mode) for path in (copy, copy.parent)] == [0o640, 0o700]
    assert "hunter2" not in change.script() + change.describe() + repr(change)


def test_a_generated_unit_is_repeated_as_it_was_read(tmp_path: Path) -> None:
    """A reload has reordered its options since the survey. Its text may have a secret, so it is not recorded."""
    generated, text = tmp_path / "etcd.service", "podman run --pull always --env PASSWORD=hunter2"
    generated.write_text("podman run --env PASSWORD=hunter2 --pull always")
    path, drop_in = str(generated), tmp_path / "force.conf"
    change = AssembleFile.of("host", str(drop_in), [Span(path, 0, len(text)), " -e X"], {}, {path: text}, like=path)
    assert change.do(LocalShell())
    assert drop_in.read_text() == f"{text} -e X"
    recorded = recorded_command(change.script()) + change.describe() + repr(change)
    assert "hunter2" not in recorded
    assert base64.b64encode(text.encode()).decode() not in recorded
    assert UNLISTED in change.script()


def test_no_copy_is_made_of_a_file_that_has_changed(tmp_path: Path) -> None:
    original = tmp_path / "etcd.yml"
    original.write_text("name: b\nforce-new-cluster: false\n")
    with pytest.raises(ChangeFailedError, match="has changed since it was read"):
        copy_of(original, "name: a\nforce-new-cluster: false\n").do(LocalShell())
    assert list((tmp_path / "copies").iterdir()) == []


@pytest.mark.parametrize(
    ("line", "codes"), [("docker pull etcd", ["image-pulled-at-start"]), ("# docker pull etcd", [])]
)
def test_a_pull_in_a_script_is_an_obstacle(line: str, codes: list[str]) -> None:
    host = host_with({OWN: unit("ExecStart=/opt/kv.sh"), "/opt/kv.sh": f"#!/bin/sh\n{line}\nexec docker run {IMAGE}\n"})
    assert [problem.code for problem in runtime_of(host).obstacles(host)] == codes
