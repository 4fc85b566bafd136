"""What `inspect` and `check` say about an upgrade to 3.6, on files that real etcd 3.4 and 3.5 have written.

If REQUORUM_ETCD names a directory with etcd 3.6, the last two tests let it judge the answers. They also follow
the remedies, with Debian's newest 3.5.
"""

import json
import os
import shutil
import subprocess
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from urllib.request import Request, urlopen

import pytest

from requorum.cli import main
from requorum.etcd.api.responses import parse_list
from requorum.etcd.storage.backend import read_image
from requorum.run.upgrade import ServingMember, examine_upgrade
from tests.real_etcd.etcd_versions import EtcdUnavailableError, get
from tests.real_etcd.members import ctl, put, save
from tests.real_etcd.stops import stop
from tests.real_etcd.tail_cluster import BUSY, Cluster, Etcd, Member, until
from tests.unit.run.local_files import LocalFiles

ETCD_3_4, ETCD_3_5_16, NEWEST_3_5 = "bookworm", "trixie", "forky"
LEFTOVERS, LEARNERS, V2_DATA = "upgrade-leftover-members", "upgrade-stored-learners", "upgrade-v2-data"


def debian(suite: str) -> Etcd:
    try:
        return get(suite)
    except EtcdUnavailableError as error:
        pytest.skip(str(error))


def restart(cluster: Cluster, etcd: Etcd, *flags: str) -> None:
    """Restart one member at a time, as an operator does."""
    for member in cluster.members:
        stop(member)
        member.etcd = etcd
        member.start(cluster.members, *flags)
        until(f"{member.name} to serve", member.serves)
    until(f"the cluster version of {etcd.version}", lambda: has_cluster_version(cluster, etcd.version[:3]))


def has_cluster_version(cluster: Cluster, release: str) -> bool:
    for member in cluster.members:
        with urlopen(f"http://127.0.0.1:{member.client_port}/version", timeout=5) as response:
            if not json.load(response)["etcdcluster"].startswith(release):
                return False
    return True


def change_members(member: Member, verb: str, **body: object) -> dict:
    """Repeat the request, because etcd refuses it until the members have been connected for a while."""
    responses = []

    def attempt() -> bool:
        with suppress(*BUSY):
            responses.append(member.client().call(f"cluster/member/{verb}", **body))
        return bool(responses)

    until(f"member {verb}", attempt)
    return responses[0]


def join(cluster: Cluster) -> None:
    first = cluster.members[0]
    joiner = Member(cluster.etcd, cluster.folder, f"m{len(cluster.members)}")
    added = change_members(first, "add", peerURLs=[joiner.peer], isLearner=True)
    cluster.members.append(joiner)
    joiner.start(cluster.members, *cluster.extra, state="existing")
    change_members(first, "promote", ID=added["member"]["ID"])
    until("the new member", joiner.serves)


def request_v2(member: Member, method: str, path: str) -> None:
    urlopen(Request(f"http://127.0.0.1:{member.client_port}{path}", method=method), timeout=10).close()


def force_raft_snapshot(cluster: Cluster, *flags: str) -> None:
    restart(cluster, cluster.members[0].etcd, "--snapshot-count=1", *flags)
    for number in range(3):
        put(cluster.members[0], {b"key": b"%d" % number})
    restart(cluster, cluster.members[0].etcd, *flags)


def add_past(cluster: Cluster) -> None:
    """On 3.4: health probes, a promotion before a Raft snapshot, and a promotion and a removal that only the WAL has."""
    join(cluster)
    force_raft_snapshot(cluster)
    join(cluster)
    added = change_members(cluster.members[0], "add", peerURLs=["http://127.0.0.1:1"], isLearner=True)
    change_members(cluster.members[0], "remove", ID=added["member"]["ID"])
    restart(cluster, debian(ETCD_3_5_16))


def restore_with_3_4(cluster: Cluster) -> None:
    [member] = cluster.members
    put(member, {b"key": b"value"})
    snapshot = save(member, cluster.folder / "old.db")
    stop(member)
    shutil.rmtree(member.data)
    words = [f"--data-dir={member.data}", f"--name={member.name}", f"--initial-advertise-peer-urls={member.peer}"]
    words += [f"--initial-cluster={member.name}={member.peer}", "--initial-cluster-token=new"]
    ctl(member, "snapshot", "restore", snapshot.local_path, *words)
    member.start([member])
    until("the restored member", member.serves)


def add_leftovers(cluster: Cluster) -> None:
    restore_with_3_4(cluster)
    restart(cluster, debian(ETCD_3_5_16))


def add_stored_learners(cluster: Cluster) -> None:
    join(cluster)
    join(cluster)


def add_v2_key(cluster: Cluster) -> None:
    restart(cluster, cluster.etcd, "--enable-v2")
    request_v2(cluster.members[0], "PUT", "/v2/keys/key?value=confidential")


def add_v2_key_to_snapshot(cluster: Cluster) -> None:
    add_v2_key(cluster)
    force_raft_snapshot(cluster, "--enable-v2")


def add_v2_probe(cluster: Cluster) -> None:
    """A probe of 3.4 leaves a v2 request, which is still in the WAL after a quick upgrade to 3.5."""
    request_v2(cluster.members[0], "GET", "/health")
    restart(cluster, debian(ETCD_3_5_16))


def upgrade_to_newest_3_5(cluster: Cluster) -> None:
    restart(cluster, debian(NEWEST_3_5))


def delete_v2_key(cluster: Cluster) -> None:
    request_v2(cluster.members[0], "DELETE", "/v2/keys/key")
    force_raft_snapshot(cluster)


@dataclass(frozen=True)
class Case:
    suite: str
    prepare: Callable[[Cluster], None]
    code: str = ""
    reaction: str = ""
    """What etcd 3.6 does."""
    remedy: Callable[[Cluster], None] = upgrade_to_newest_3_5


CASES = {
    "clean": Case(ETCD_3_4, add_past),
    "leftovers": Case(ETCD_3_4, add_leftovers, LEFTOVERS, "lists other members"),
    "learners": Case(ETCD_3_5_16, add_stored_learners, LEARNERS, "too many learner members"),
    "v2-in-wal": Case(ETCD_3_5_16, add_v2_key, V2_DATA, "disallowed v2 WAL", delete_v2_key),
    "v2-in-snapshot": Case(ETCD_3_5_16, add_v2_key_to_snapshot, V2_DATA, "disallowed custom content", delete_v2_key),
    "v2-probe": Case(ETCD_3_4, add_v2_probe, V2_DATA, "disallowed v2 WAL", force_raft_snapshot),
}


@pytest.fixture(params=CASES)
def case(request: pytest.FixtureRequest) -> Case:
    return CASES[request.param]


@pytest.fixture
def cluster(case: Case, tmp_path: Path) -> Iterator[Cluster]:
    with Cluster.of(debian(case.suite), tmp_path / "cluster", 1) as cluster:
        case.prepare(cluster)
        yield cluster


@pytest.fixture(scope="module")
def etcd_3_6() -> Etcd:
    etcd = Etcd(Path(os.environ.get("REQUORUM_ETCD", "")))
    if not (etcd.folder / "etcd").is_file() or not etcd.version.startswith("3.6."):
        pytest.skip("REQUORUM_ETCD does not name a directory with etcd 3.6")
    return etcd


def settle(member: Member) -> None:
    """Wait until the database has every entry so far."""
    revision = put(member, {b"settled": b""})
    copy = member.folder / "settled.db"

    def is_stored() -> bool:
        member.copy_database(copy)
        return read_image(copy.read_bytes()).revision >= revision

    until("the database", is_stored)


def check(member: Member) -> list[str]:
    settle(member)
    command = [
        member.etcd.folder / "etcdctl",
        f"--endpoints=127.0.0.1:{member.client_port}",
        "member",
        "list",
        "-wjson",
    ]
    listed = parse_list(subprocess.run(command, capture_output=True, text=True, check=True).stdout)
    snap_dir, wal_dir = (str(member.data / "member" / name) for name in ("snap", "wal"))
    serving = ServingMember(LocalFiles(), member.etcd.version, listed.members, snap_dir, wal_dir)
    findings = examine_upgrade({member.name: serving})
    assert not findings.unknown
    return [problem.code for problem in findings.problems]


def inspect(path: Path, capfd: pytest.CaptureFixture[str]) -> list[str]:
    capfd.readouterr()
    assert main(["inspect", "--json", str(path)]) == 0
    text, start, rest = capfd.readouterr().out.partition('{\n  "schema"')
    codes: list[str] = json.loads(start + rest)["upgrade_codes"]
    assert all(f"[{code}]" in text for code in codes)
    assert "confidential" not in text + rest
    return codes


def ask(cluster: Cluster, capfd: pytest.CaptureFixture[str]) -> list[str]:
    """Return the codes on which `check` and `inspect` agree, and leave the first member stopped."""
    member = cluster.members[0]
    codes = check(member)
    stop(member)
    assert inspect(member.data, capfd) == codes
    return codes


def list_ids(member: Member) -> set[str]:
    return {listed["ID"] for listed in member.client().call("cluster/member/list")["members"]}


def observe_3_6(cluster: Cluster, etcd_3_6: Etcd, ids: set[str]) -> str:
    """Start 3.6 in place of the stopped first member. Return what goes wrong; empty if nothing does."""
    member = replace(cluster.members[0], etcd=etcd_3_6)
    log = cluster.folder / f"{member.name}.log"
    log.unlink()
    member.start(cluster.members)
    try:
        until("etcd to serve or to exit", lambda: member.process.poll() is not None or member.serves(), seconds=30)
        if member.process.poll() is not None:
            return log.read_text()
        return "" if list_ids(member) == ids else "lists other members"
    finally:
        member.kill()


def test_check_and_inspect_name_the_obstacle(cluster: Cluster, case: Case, capfd: pytest.CaptureFixture[str]) -> None:
    snapshot = save(cluster.members[0], cluster.folder / "snapshot.db")
    assert ask(cluster, capfd) == [case.code] * bool(case.code)
    # A snapshot has no v2 data.
    assert inspect(Path(snapshot.local_path), capfd) == [case.code] * (case.code in (LEFTOVERS, LEARNERS))


def test_on_3_4_a_restore_warns_and_a_probe_does_not(tmp_path: Path, capfd: pytest.CaptureFixture[str]) -> None:
    with Cluster.of(debian(ETCD_3_4), tmp_path / "cluster", 1) as cluster:
        restore_with_3_4(cluster)
        [member] = cluster.members
        request_v2(member, "GET", "/health")
        save(member, cluster.folder / "new.db")
        assert inspect(cluster.folder / "old.db", capfd) == []
        assert inspect(cluster.folder / "new.db", capfd) == [LEFTOVERS]
        assert ask(cluster, capfd) == [LEFTOVERS]


def test_a_database_that_lags_is_no_obstacle(tmp_path: Path, capfd: pytest.CaptureFixture[str]) -> None:
    with Cluster.of(debian(ETCD_3_5_16), tmp_path / "cluster", 1) as cluster:
        [member] = cluster.members
        added = change_members(member, "add", peerURLs=["http://127.0.0.1:1"], isLearner=True)
        settle(member)
        change_members(member, "remove", ID=added["member"]["ID"])
        put(member, {b"key": b"value"})
        stop(member)
        shutil.copyfile(cluster.folder / "settled.db", member.data / "member/snap/db")
        assert inspect(member.data, capfd) == []


def test_etcd_3_6_agrees(etcd_3_6: Etcd, cluster: Cluster, case: Case, capfd: pytest.CaptureFixture[str]) -> None:
    ids = list_ids(cluster.members[0])
    codes = ask(cluster, capfd)
    reaction = observe_3_6(cluster, etcd_3_6, ids)
    assert bool(reaction) == bool(codes), reaction
    assert case.reaction in reaction


def test_the_remedy_works(etcd_3_6: Etcd, cluster: Cluster, case: Case, capfd: pytest.CaptureFixture[str]) -> None:
    ids = list_ids(cluster.members[0])
    case.remedy(cluster)
    assert ask(cluster, capfd) == []
    cluster.members[0].start(cluster.members)
    until("the member", cluster.members[0].serves)
    restart(cluster, etcd_3_6)
    for member in cluster.members:
        listed = member.client().call("cluster/member/list")["members"]
        assert {voter["ID"] for voter in listed if not voter.get("isLearner")} == ids
