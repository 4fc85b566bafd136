"""Parsing a host's facts, from output that record_hosts.py recorded and from malformed output."""

import base64
import json
import shlex
import subprocess
from collections.abc import Callable
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from requorum.etcd.api.responses import Api, parse_hash, parse_list, parse_status
from requorum.etcd.config import env_file
from requorum.hosts.facts.host import commands
from requorum.hosts.facts.machine import system as machine
from requorum.hosts.facts.pki import certificates
from requorum.hosts.facts.state import api as members
from requorum.hosts.launchers.facts import process
from requorum.hosts.launchers.facts.service import FENCE, Unit
from requorum.hosts.runtimes.registry import parse_unit
from tests.unit.builders import parse_conf

RECORDED = Path(__file__).parent / "recorded"
STATES = ("healthy", "stopped", "masked", "fenced", "emptied", "deaf")


def printed(state: str, fact: str, stream: str = "stdout") -> str:
    recorded = json.loads((RECORDED / "hosts" / f"{state}.json").read_text(encoding="utf-8"))
    return str(recorded[fact][stream])


def unit_of(state: str) -> Unit:
    return parse_unit(printed(state, "unit"))


def api_of(state: str) -> Api:
    return members.parse_api(printed(state, "api"), printed(state, "api", "stderr"))


@pytest.mark.parametrize(
    ("state", "expected", "running", "masked", "fenced"),
    [
        ("healthy", "active (running)", True, False, False),
        ("stopped", "inactive (dead)", False, False, False),
        ("masked", "inactive (dead), masked", False, True, False),
        ("fenced", "inactive (dead), fenced", False, False, True),
        ("deaf", "activating (start)", True, False, False),
    ],
)
def test_unit(state: str, expected: str, running: bool, masked: bool, fenced: bool) -> None:
    found = unit_of(state)
    assert (found.state, found.is_running, found.masked, found.fenced) == (expected, running, masked, fenced)
    assert not found.forced
    if not masked:
        assert found.environment_files == (env_file.PATH,)
        assert (found.user, found.load, found.file_state) == ("etcd", "loaded", "enabled")
        assert found.exec_start == "/bin/bash -c GOMAXPROCS=$(nproc) exec /usr/bin/etcd"
    assert found.drop_ins == ((FENCE,) if fenced else ())
    assert (found.main_pid > 0) == (state in ("healthy", "deaf"))


def test_the_state_as_a_sentence() -> None:
    failed, fenced = (replace(unit_of(one), active="failed", sub="failed") for one in ("stopped", "fenced"))
    assert (failed.state, failed.state_sentence) == ("failed", "etcd has failed.")
    assert fenced.state_sentence == "etcd has failed, and is fenced."
    assert unit_of("masked").state_sentence == "etcd is inactive (dead), masked."


def test_a_unit_that_crash_loops_counts_as_running() -> None:
    """It is about to start again, so it must be stopped like a running one."""
    found = unit_of("emptied")
    assert found.state in ("activating (auto-restart)", "activating (start)")
    assert found.is_running


@pytest.mark.parametrize("gone", ["LoadState", "ActiveState", "DropInPaths"])
def test_unit_without_a_property_is_an_error(gone: str) -> None:
    lines = [line for line in printed("healthy", "unit").splitlines() if not line.startswith(gone)]
    with pytest.raises(ValueError, match=gone):
        parse_unit("\n".join(lines))


@pytest.mark.parametrize("state", ["healthy", "deaf"])
def test_running_process(state: str) -> None:
    [found] = process.parse(printed(state, "process"))
    assert found.argv == ("/usr/bin/etcd",)
    assert found.environ["ETCD_NAME"] == "etcd-0.example.com"
    assert all(key.startswith("ETCD_") for key in found.environ)
    assert (found.forced, found.config_file) == (False, "")
    assert found.started > 0


@pytest.mark.parametrize("state", ["stopped", "masked", "fenced"])
def test_no_process(state: str) -> None:
    assert process.parse(printed(state, "process")) == ()


def line(argv: str, environ: str = "") -> str:
    def packed(text: str) -> str:
        return base64.b64encode(text.replace(" ", "\0").encode()).decode()

    return f"7 100 {packed(argv)} {packed(environ)}\n"


@pytest.mark.parametrize(
    ("argv", "environ", "forced"),
    [
        ("etcd --force-new-cluster", "", True),
        ("etcd -force-new-cluster", "", True),
        ("etcd --force-new-cluster=true", "", True),
        ("etcd --force-new-cluster=false", "", False),
        ("etcd", "ETCD_FORCE_NEW_CLUSTER=true", True),
        ("etcd", "ETCD_FORCE_NEW_CLUSTER=1 ETCD_NAME=a", True),
        ("etcd", "ETCD_FORCE_NEW_CLUSTER=false", False),
        ("etcd", "ETCD_FORCE_NEW_CLUSTER=", False),
        ("etcd --name force-new-cluster", "", False),
        ("etcd --force-new-cluster --force-new-cluster=false", "", False),
    ],
)
def test_forced(argv: str, environ: str, forced: bool) -> None:
    [found] = process.parse(line(argv, environ))
    assert found.forced is forced


@pytest.mark.parametrize(
    ("argv", "environ", "path"),
    [
        ("etcd --config-file /etc/etcd.yaml", "", "/etc/etcd.yaml"),
        ("etcd --config-file=/etc/etcd.yaml", "", "/etc/etcd.yaml"),
        ("etcd", "ETCD_CONFIG_FILE=/etc/etcd.yaml", "/etc/etcd.yaml"),
        ("etcd --name config-file", "", ""),
    ],
)
def test_config_file(argv: str, environ: str, path: str) -> None:
    [found] = process.parse(line(argv, environ))
    assert found.config_file == path


@pytest.mark.parametrize(
    ("argv", "environ", "path"),
    [
        ("etcd --data-dir /srv/etcd/", "ETCD_DATA_DIR=/var/lib/etcd", "/srv/etcd"),
        ("etcd", "ETCD_DATA_DIR=/var/lib/etcd/", "/var/lib/etcd"),
        ("etcd", "", ""),
    ],
)
def test_data_directory_of_a_process(argv: str, environ: str, path: str) -> None:
    [found] = process.parse(line(argv, environ))
    assert found.data_dir == path


@pytest.mark.parametrize(
    ("argv", "flags"),
    [
        ("/usr/bin/etcd", ()),
        ("/usr/bin/etcd --data-dir /srv/etcd --debug", ("--data-dir /srv/etcd",)),
        ("/usr/bin/etcd -name=m7 --listen-peer-urls=http://[::]:1", ("--name m7", "--listen-peer-urls http://[::]:1")),
        ('/bin/bash -c "exec etcd --name=\\"${ETCD_NAME}\\" --data-dir=\\"${ETCD_DATA_DIR}\\""', ()),
        ("/usr/bin/etcd --config-file /etc/etcd.yaml", ()),
    ],
)
def test_flags_that_override_the_configuration(argv: str, flags: tuple[str, ...]) -> None:
    assert replace(unit_of("healthy"), exec_start=argv).overriding_flags == flags


@pytest.mark.parametrize(
    "text", ["7 100 x", "seven 100 eA== eA==", "7 x eA== eA==", "a banner", "7 100 !! eA==", "7 1 a a"]
)
def test_malformed_process_is_an_error(text: str) -> None:
    with pytest.raises(ValueError):
        process.parse(text)


def test_machine() -> None:
    found = machine.parse(printed("healthy", "machine"))
    assert (found.uid, found.hostname, found.etcd_version, found.etcdctl_version) == (
        0, "etcd-0.example.com", "3.4.23", "3.4.23",
    )  # fmt: skip
    assert {2379, 2380} <= found.ports
    assert (found.data_exists, found.data_has_wal, found.data_entries) == (True, True, ("member",))
    assert min(found.data_free, found.data_used, found.backup_free) > 0


GENERATIONS = ("3.3.25", "3.5.16")


@pytest.mark.parametrize("version", GENERATIONS)
def test_machine_of_another_release(version: str) -> None:
    found = machine.parse(printed(version, "machine"))
    assert (found.etcd_version, found.etcdctl_version) == (version, version)
    later = "\n".join(text for text in printed(version, "machine").splitlines() if not text.startswith("etcd"))
    assert machine.parse(later, found) == found


@pytest.mark.parametrize("version", GENERATIONS)
def test_member_of_another_release(version: str) -> None:
    assert unit_of(version) == replace(
        unit_of("healthy"), main_pid=unit_of(version).main_pid, fragment=unit_of(version).fragment
    )
    [living] = process.parse(printed(version, "process"))
    assert (living.data_dir, living.forced) == ("/var/lib/etcd", False)
    found = api_of(version)
    assert found.is_healthy
    assert found.members is not None
    assert found.status is not None
    assert (found.members.quorum, found.status.version, found.status.errors) == (2, version, ())
    assert {m.name for m in found.members.members} == {f"etcd-{n}.example.com" for n in range(3)}


@pytest.mark.parametrize("version", GENERATIONS)
def test_member_of_another_release_without_quorum(version: str) -> None:
    found = members.parse_api(printed(version, "api-alone"), printed(version, "api-alone", "stderr"))
    assert (found.members, found.linear, found.is_healthy) == (None, False, False)
    assert found.error == "it knows no leader"
    assert found.status is not None
    assert found.status.leader == 0


def test_emptied_machine_has_a_directory_and_no_wal() -> None:
    """etcd creates `member` before it notices that it was already bootstrapped."""
    found = machine.parse(printed("emptied", "machine"))
    assert (found.data_exists, found.data_has_wal) == (True, False)


@pytest.mark.parametrize("gone", ["uid", "boot", "ports", "clock", "data_free", "backup_free"])
@pytest.mark.parametrize("instead", [None, "none"])
def test_machine_without_a_value_is_an_error(gone: str, instead: str | None) -> None:
    lines = [found for found in printed("healthy", "machine").splitlines() if not found.startswith(gone + "=")]
    if instead is not None and gone not in ("boot", "ports", "clock"):
        lines.append(f"{gone}={instead}")
    with pytest.raises(ValueError, match="expected machine facts"):
        machine.parse("\n".join(lines))


@pytest.mark.parametrize("value", ["", "cannot execute", "nan"])
def test_a_machine_does_without_date_and_df(value: str) -> None:
    output = printed("healthy", "machine") + "disk=data 1 0 10 4096 9 9 20 10\ndisk=backup 2 0 5 4096 9 9 20 5\n"
    intact = replace(machine.parse(output), asked_at=1.0)
    output += "".join(f"{key}={value}\n" for key in ("clock", "uptime", "data_free", "backup_free"))
    spoiled = replace(machine.parse(output), asked_at=1.0)
    assert (spoiled.data_free, spoiled.backup_free) == (40960, 20480)
    assert spoiled.is_clock_unknown
    assert spoiled.clock_offset == spoiled.seconds_ahead_of(intact) == intact.seconds_ahead_of(spoiled) == 0


def test_the_backup_directory_is_quoted() -> None:
    done = subprocess.run(
        ["bash", "-n"], input=machine.command("/it's a folder"), capture_output=True, text=True, check=False
    )
    assert (done.returncode, done.stderr) == (0, "")
    assert shlex.quote("/it's a folder") in machine.command("/it's a folder")


@pytest.mark.parametrize("fact", commands("/backup"))
def test_every_command_is_valid_bash(fact: str) -> None:
    done = subprocess.run(["bash", "-n"], input=commands("/backup")[fact], capture_output=True, text=True, check=False)
    assert (done.returncode, done.stderr) == (0, "")


def test_healthy_member_responds() -> None:
    found = api_of("healthy")
    assert found.is_healthy
    assert found.members is not None
    assert found.status is not None
    assert {m.name for m in found.members.members} == {f"etcd-{n}.example.com" for n in range(3)}
    assert found.members.quorum == 2
    assert (found.status.version, found.status.errors, found.status.cluster_id) == (
        "3.4.23",
        (),
        found.members.cluster_id,
    )
    own = found.members.of(parse_conf(printed("healthy", "conf")).peer_urls)
    assert own is not None
    assert own.id == found.status.member_id


@pytest.mark.parametrize("state", ["stopped", "masked", "fenced", "emptied", "deaf"])
def test_member_without_a_leader_is_not_queried(state: str) -> None:
    assert api_of(state) == Api(None, None, linear=False, error="etcd is not active")


@pytest.mark.parametrize(("version", "learner"), [("3.3.25", False), ("3.4.23", True), ("3.5.16", True)])
def test_etcdctl_of_every_version(version: str, learner: bool) -> None:
    recorded = json.loads((RECORDED / "etcdctl" / f"{version}.json").read_text(encoding="utf-8"))
    listed = parse_list(json.dumps(recorded["list"]))
    status = parse_status(json.dumps(recorded["status"]))
    one = next(m for m in listed.members if m.name == "m0")
    new = next(m for m in listed.members if m.name == "")
    assert (new.peer_urls, new.client_urls, new.is_learner) == (("http://127.0.0.1:1",), (), learner)
    assert (status.version, status.member_id, status.leader) == (version, one.id, one.id)
    hashkv = parse_hash(json.dumps(recorded["hash"]))
    assert (hashkv.cluster_id, hashkv.value > 0) == (listed.cluster_id, True)
    assert status.cluster_id == listed.cluster_id
    assert (status.raft_term, status.revision) == (2, 1)
    assert min(status.raft_index, status.db_bytes) > 0
    assert listed.quorum == (1 if learner else 2)
    assert one.hex_id == f"{one.id:x}"


READERS: tuple[Callable[[str], object], ...] = (parse_list, parse_status, parse_hash)


@pytest.mark.parametrize("read", READERS)
@pytest.mark.parametrize(
    "text", ["", "null", "[]", "{}", "[1]", '"x"', "no json", '{"members": 1}', '[{"Status": null}]']
)
def test_malformed_response_is_an_error(read: Callable[[str], object], text: str) -> None:
    with pytest.raises(ValueError, match="in JSON, found"):
        read(text)


def test_response_with_a_banner_is_an_error() -> None:
    with pytest.raises(ValueError, match="expected status, list and linear"):
        members.parse_api("Welcome to this host\n", "")


def test_the_last_line_of_the_error_is_kept() -> None:
    assert (
        members.parse_api("status=null\n", "a warning\nthe member has no leader\n").error == "the member has no leader"
    )


CONF = parse_conf(printed("healthy", "conf"))
FOUND = certificates.parse(printed("healthy", "certificates"))
NOW = datetime.fromtimestamp(machine.parse(printed("healthy", "machine")).clock, UTC)


def test_good_certificates_have_no_problem() -> None:
    assert {f.setting for f in FOUND.files} >= {"cert-file", "peer-key-file", "peer-trusted-ca-file"}
    assert all(f.readable for f in FOUND.files)
    assert FOUND.problems(CONF, NOW) == []
    assert FOUND.expiring(NOW, NOW) == []


def test_no_private_key_leaves_its_host() -> None:
    text = printed("healthy", "certificates")
    assert not any(b"PRIVATE" in base64.b64decode(found.split(" ")[3]) for found in text.splitlines())


@pytest.mark.parametrize(
    ("edit", "days", "expected"),
    [
        ({}, 36_500, "expired on"),
        ({}, -10, "is not valid before"),
        ({"advertise-client-urls": "https://192.0.2.77:2379"}, 0, "is not valid for 192.0.2.77"),
        ({"initial-advertise-peer-urls": "https://other.example.com:2380"}, 0, "is not valid for other.example.com"),
    ],
)
def test_expired_or_misnamed_certificate_is_reported(edit: dict[str, str], days: int, expected: str) -> None:
    conf = parse_conf(CONF.edited(edit))
    assert any(expected in problem.summary for problem in FOUND.problems(conf, NOW + timedelta(days=days)))


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        ("ETCD_PEER_KEY_FILE yes", "ETCD_PEER_KEY_FILE no", "etcd's user cannot read /etc/etcd/peer.key"),
        ("ETCD_PEER_CERT_FILE ", "", "etcd.conf does not set ETCD_PEER_CERT_FILE"),
    ],
)
def test_unreadable_or_unset_file_is_reported(old: str, new: str, expected: str) -> None:
    lines = printed("healthy", "certificates").splitlines()
    changed = [found.replace(old, new) if new else found for found in lines if new or not found.startswith(old)]
    problems = certificates.parse("\n".join(changed)).problems(CONF, NOW)
    assert any(expected in problem.summary for problem in problems)


def test_mismatched_key_is_reported() -> None:
    lines = {found.split(" ")[0]: found.split(" ") for found in printed("healthy", "certificates").splitlines()}
    lines["ETCD_PEER_KEY_FILE"][3] = base64.b64encode(b"-----BEGIN PUBLIC KEY-----\nAAAA\n").decode()
    text = "\n".join(" ".join(expected) for expected in lines.values())
    assert any("is not the key of" in problem.summary for problem in certificates.parse(text).problems(CONF, NOW))


@pytest.mark.parametrize("text", ["a banner\n", "ETCD_NAME yes /x eA==\n", "ETCD_CERT_FILE yes /no-content\n"])
def test_malformed_certificate_line_is_an_error(text: str) -> None:
    with pytest.raises(ValueError, match="expected the variable, access, path and content"):
        certificates.parse(text)


def test_invalid_base64_is_an_error() -> None:
    with pytest.raises(ValueError, match="expected a certificate file in base64"):
        certificates.parse("ETCD_CERT_FILE yes /x !!!\n")


def test_a_flag_without_a_value_is_true() -> None:
    argv = ("etcd", "--client-cert-auth", "--quota-backend-bytes", "-1", "--name", "m0", "--peer-client-cert-auth")
    found = process.Process(1, 0, argv, {})
    assert [found.setting(word[2:]) for word in argv if word.startswith("--")] == ["true", "-1", "m0", "true"]
