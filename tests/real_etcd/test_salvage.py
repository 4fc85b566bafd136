"""`requorum salvage` and `history` on real etcd data, as a user without root."""

import json
import os
import random
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from requorum.etcd.bump import revision_by_clock
from requorum.etcd.storage.requests import read_request
from requorum.etcd.storage.wal.remains import read_remains
from requorum.etcd.storage.writer import read_releases, read_snapshot_version
from requorum.etcd.versions import release_of
from requorum.offline.salvage.last_resort import list_uncertain
from requorum.offline.salvage.rescue.result import UncertainKey
from tests.database_damage import damage
from tests.real_etcd.tail_cluster import BUSY, Cluster, Etcd, Member, b64, until

NOBODY = 65534
# Python may be installed where that user cannot read it, so the imports come first.
AS_NOBODY = f"""import os, sys, encodings.ascii
import requorum.offline.salvage.rebuild, requorum.offline.salvage.local_etcd, requorum.offline.salvage.output
import requorum.run.history, requorum.cli.commands, requorum.remote.client
import requorum.plugin.output.history, requorum.plugin.signals, requorum.etcd.bump, requorum.hosts.launchers.facts.offline
import requorum.audit.progress_display, requorum.audit.integrity.verify_text
import requorum.offline.salvage.inspection.output, requorum.offline.salvage.inspection.prediction, encodings.unicode_escape
from requorum.cli import main
os.setgroups([]); os.setgid({NOBODY}); os.setuid({NOBODY})
sys.exit(main())"""


def etcdctl(member: Member, *words: str) -> str:
    command = [member.etcd.folder / "etcdctl", f"--endpoints=127.0.0.1:{member.client_port}", *words]
    return subprocess.check_output(command, env={"ETCDCTL_API": "3"}, input="password\n", text=True, timeout=60)


def keys_of(member: Member) -> list[dict[str, Any]]:
    return json.loads(etcdctl(member, "--user=root:secret", "get", "", "--prefix", "-w", "json"))["kvs"]


@dataclass
class Home:
    """The user's directory. `data` is intact, and `damaged` has an old database and a bad record in its WAL."""

    path: Path
    etcd: Etcd
    keys: list[dict[str, Any]]

    def start(self, line: str) -> subprocess.Popen[bytes]:
        env = {"PATH": "/none", "TMPDIR": f"{self.path}/tmp", "ETCD_CONFIG_FILE": "/none", "ETCD_NAME": "other"}
        command = [sys.executable, "-c", AS_NOBODY, *shlex.split(line), "--json"]
        return subprocess.Popen(command, cwd=self.path, env=env, stdout=subprocess.PIPE)

    def run(self, line: str) -> dict[str, Any]:
        return json.loads(self.start(line).communicate(timeout=120)[0])

    def copy(self, name: str, to: str, *without: str) -> Path:
        copy = shutil.copytree(self.path / name, self.path / to, ignore=shutil.ignore_patterns(*without))
        for one in (copy, *copy.rglob("*")):
            os.chown(one, NOBODY, NOBODY)
        return copy

    def files(self) -> dict[Path, int]:
        return {one: one.stat().st_mtime_ns for one in self.path.rglob("*") if not one.is_dir()}


@pytest.fixture(scope="module")
def home(etcds: list[Etcd]) -> Iterator[Home]:
    with tempfile.TemporaryDirectory() as name:
        path, etcd = Path(name), etcds[-1]
        with Cluster.of(etcd, path / "live", 1, "--bcrypt-cost=4") as cluster:
            [member] = cluster.members
            client = member.client()
            for n in range(60):
                if n in (10, 50):
                    client.call("lease/grant", ID=n, TTL=600)
                client.call(
                    "kv/put",
                    key=b64(b"/registry/pods/a/%d" % n),
                    value=b64(b"value-%d." % n),
                    lease=n * (n in (10, 50)),
                )
                if n == 30:
                    etcdctl(member, "snapshot", "save", f"{path}/old.db")
            for line in ("user add root:secret", "user grant-role root root", "auth enable"):
                etcdctl(member, *line.split())
            etcdctl(member, "--user=root:secret", "del", "/registry/pods/a/2", "--prefix")
            keys = keys_of(member)
            assert member.process
            member.process.terminate()
            member.process.wait()
            shutil.move(member.data, path / "data")
        shutil.copytree(path / "data", path / "damaged")
        (path / "damaged/member/snap/db").write_bytes((path / "old.db").read_bytes()[:-32])
        [wal] = path.glob("damaged/member/wal/*.wal")
        wal.write_bytes(wal.read_bytes().replace(b"value-5.", b"VALUE-5."))
        shutil.copy(etcd.folder / "etcd", path)
        (path / "tmp").mkdir()
        for one in (path, *path.rglob("*")):
            os.chown(one, NOBODY, NOBODY)
        yield Home(path, etcd, keys)


@pytest.fixture(scope="module")
def alarmed(home: Home) -> Path:
    """Return a data directory with both kinds of alarm."""
    with Cluster.of(home.etcd, home.path / "alarms", 1) as cluster:
        [member] = cluster.members
        for key in "ab":
            etcdctl(member, "put", key, "x")
        for kind in ("NOSPACE", "CORRUPT"):
            member.client().call("maintenance/alarm", action="ACTIVATE", memberID=1, alarm=kind)
        assert member.process
        member.process.terminate()
        member.process.wait()
        return Path(shutil.move(member.data, home.path / "alarmed"))


@contextmanager
def restored(etcd: Etcd, snapshot: Path, folder: Path) -> Iterator[Member]:
    [member] = Cluster.of(etcd, folder, 1).members
    tool = next(path for name in ("etcdutl", "etcdctl") if (path := etcd.folder / name).exists())
    flags = f"--name m0 --initial-cluster m0={member.peer} --initial-advertise-peer-urls {member.peer}".split()
    command = [tool, "snapshot", "restore", snapshot, "--data-dir", member.data, *flags]
    subprocess.run(command, env={"ETCDCTL_API": "3"}, check=True)
    try:
        member.start([member])
        until("the restored member", lambda: is_listening(member))
        yield member
    finally:
        member.kill()


def is_listening(member: Member) -> bool:
    try:
        return "leader" in member.client().call("maintenance/status")
    except BUSY as error:
        return "user name is empty" in str(error)


def test_etcd_serves_every_key_from_a_damaged_wal(home: Home, tmp_path: Path) -> None:
    before, output = home.files(), home.path / "all.db"
    found = home.run("salvage damaged -o all.db --etcd ./etcd")
    assert (found["exit"], found["losses"]) == (0, [])
    assert found["bump"] >= 10**9
    assert found["tried_with"] == home.etcd.version
    assert any("is damaged" in text for text in found["warnings"])
    assert output.stat().st_mode & 0o777 == 0o600
    assert home.files() == before | {output: output.stat().st_mtime_ns}
    with restored(home.etcd, output, tmp_path) as member:
        lease = etcdctl(member, "--user=root:secret", "lease", "timetolive", "32", "-w", "json")
        assert json.loads(lease)["granted-ttl"] == 600
        assert keys_of(member) == home.keys
        with pytest.raises(ValueError, match="user name is empty"):
            member.client().call("kv/range", key=b64(b"a"))


@pytest.mark.always
def test_a_bump_inside_the_snapshot_survives_a_plain_restore(home: Home, tmp_path: Path) -> None:
    assert "--bump " in home.run("salvage data -o early.db --bump --to-revision 20")["next"][0]
    found = home.run("salvage damaged -o bumped.db --bump --etcd ./etcd")
    assert (found["exit"], found["bump"]) == (0, 0)
    assert found["bumped"] >= 10**9
    assert home.run("inspect bumped.db")["exit"] == 0
    with restored(home.etcd, home.path / "bumped.db", tmp_path) as member:
        assert keys_of(member) == home.keys
        written = json.loads(etcdctl(member, "--user=root:secret", "put", "a", "b", "-w", "json"))
        assert written["header"]["revision"] == found["bumped"] + 63
        with pytest.raises(subprocess.CalledProcessError):
            etcdctl(member, "--user=root:secret", "get", "a", "--rev=62")


def test_the_data_of_k3s_gets_its_own_restore(home: Home, tmp_path: Path) -> None:
    with restored(home.etcd, home.path / "old.db", tmp_path) as member:
        etcdctl(member, "put", "/bootstrap/0123456789ab", "encrypted")
        etcdctl(member, "snapshot", "save", f"{home.path}/k3s.db")
    os.chown(home.path / "k3s.db", NOBODY, NOBODY)
    [advice] = home.run("salvage k3s.db -o for-k3s.db")["next"]
    assert advice.endswith(" plan -i k3s.yaml --restore for-k3s.db")
    assert "snapshot restore" not in advice


def test_inspect_advises_a_bump_that_follows_the_time(home: Home) -> None:
    earliest = revision_by_clock(datetime.now(UTC))
    *_, flag, amount, mark = home.run("inspect old.db")["next"][0].split()
    assert (flag, mark) == ("--bump-revision", "--mark-compacted")
    assert earliest <= int(amount) <= revision_by_clock(datetime.now(UTC))


def test_only_a_replay_needs_etcd(home: Home) -> None:
    found = home.run("salvage data -o intact.db")
    assert (found["keys"], found["tried_with"]) == (len(home.keys), "")
    assert home.run("salvage damaged -o none.db")["codes"] == ["etcd-missing"]


def test_without_etcd_the_database_alone_is_offered_with_its_loss(home: Home) -> None:
    refused = home.run("salvage damaged old.db -o alone.db --bump")
    assert refused["codes"] == ["etcd-missing"]
    *_, loss, offer = refused["next"][0].splitlines()
    assert "That loses the last" in loss
    assert "turns authentication OFF" in loss  # That database is from before `auth enable`.
    found = home.run(offer[offer.index("salvage") :])
    assert found["losses"]
    assert found["bumped"]


def test_history_prints_the_salvage_that_undoes_a_deletion(home: Home) -> None:
    [deletion] = home.run("history data")["deletions"]
    line = deletion["command"].removeprefix("requorum ") + " --etcd ./etcd"
    assert home.run(line.replace("--accept-loss", ""))["codes"] == ["replay-would-lose-data"]
    assert home.run(line)["keys"] == 60


@pytest.mark.parametrize("output", ["old.db", "data/member/new.db"])
def test_the_output_harms_no_file(home: Home, output: str) -> None:
    before = home.files()
    assert home.run(f"salvage data -o {output}")["exit"] == 4
    assert home.files() == before


def test_sigterm_leaves_nothing(home: Home) -> None:
    fake, pid = home.path / "fake-etcd", home.path / "pid"
    fake.write_text(f'#!/bin/sh\n[ "$1" != --version ] || exec ./etcd "$1"\necho $$ > {pid}\nexec /bin/sleep 60\n')
    fake.chmod(0o755)
    before = home.files()
    with home.start("salvage damaged -o none.db --etcd ./fake-etcd") as process:
        until("the fake etcd", lambda: pid.exists() and bool(pid.read_text()), 30)
        process.send_signal(signal.SIGTERM)
        assert process.wait(30) == 2
    assert not Path("/proc", pid.read_text().strip()).exists()
    assert home.files().keys() == {*before, pid}


def test_a_trial_does_not_wait_for_the_exit_of_etcd(home: Home) -> None:
    lingering = home.path / "lingering-etcd"
    lingering.write_text(f'#!/bin/sh\n{home.path}/etcd "$@"\n[ "$1" = --version ] || exec /bin/sleep 600\n')
    lingering.chmod(0o755)
    assert home.run("salvage old.db -o tried.db --etcd ./lingering-etcd")["tried_with"] == home.etcd.version


def test_one_of_three_members_may_lack_writes(home: Home) -> None:
    with Cluster.of(home.etcd, home.path / "three", 3) as cluster:
        cluster.members[0].client().call("kv/put", key=b64(b"a"))
        cluster.kill()
        shutil.copytree(cluster.folder / "m0", cluster.folder / "again")
        for one in cluster.folder.rglob("*"):
            os.chown(one, NOBODY, NOBODY)
        assert "Only 1 of 3 WALs is available" in home.run("salvage three/m0 three/again -o 3.db")["message"]
        assert "another cluster" in home.run("salvage three old.db -o 3.db")["message"]
        assert home.run("salvage three -o 3.db --etcd ./etcd")["keys"] == 1


def test_snapshots_of_two_histories_with_the_same_members(home: Home, tmp_path: Path) -> None:
    [member] = Cluster.of(home.etcd, tmp_path, 1).members
    for name, leases, puts in (("long", 20, 3), ("high", 0, 6), ("short", 0, 2)):
        member.start([member])
        try:
            for n in range(puts):
                etcdctl(member, "--dial-timeout=30s", "--command-timeout=30s", "put", f"{name}{n}", "x")
            for _ in range(leases):  # these raise only the index
                member.client().call("lease/grant", TTL=600)
            etcdctl(member, "put", name, "x")
            etcdctl(member, "snapshot", "save", f"{home.path}/{name}.db")
        finally:
            member.kill()
        shutil.rmtree(member.data)
        os.chown(home.path / f"{name}.db", NOBODY, NOBODY)
    for other in ("short.db", "high.db"):
        assert home.run(f"salvage long.db {other} -o two.db --accept-loss")["codes"] == ["histories-differ"]
    found = home.run("salvage long.db high.db -o two.db --prefer high.db")
    assert (found["base"], len(found["losses"])) == ("high.db", 1)
    assert home.run("salvage old.db data -o one.db")["losses"] == []


@pytest.mark.parametrize("source", ["data", "damaged"], ids=["in the database", "only in the WAL"])
def test_a_result_from_before_auth_enable_needs_a_decision(home: Home, source: str) -> None:
    line = f"salvage {source} -o open-{source}.db --etcd ./etcd --to-revision 40 --accept-loss"
    refused = home.run(line)
    assert refused["codes"] == ["restore-disables-auth"]
    assert refused["next"][0].endswith("--to-revision 40 --accept-loss --accept-no-auth")
    assert "authentication turned OFF" in home.run(f"{line} --accept-no-auth")["losses"][-1]


def test_a_rescue_is_predicted_decided_and_written(home: Home) -> None:
    """The first file has lost its meta pages, and the second also the pages that mention authentication."""
    pages = bytes(8192) + (home.path / "data/member/snap/db").read_bytes()[8192:]
    blocks = (pages[at : at + 4096] for at in range(0, len(pages), 4096))
    no_auth = b"".join(bytes(4096) if b"auth" in block else block for block in blocks)
    for name, content in (("no-meta", pages), ("no-auth", no_auth), ("zeros", bytes(1 << 16))):
        (home.path / name / "member/snap").mkdir(parents=True)
        (home.path / name / "member/snap/db").write_bytes(content)
    before = home.files()
    assert home.run("salvage no-meta -o rescued.db")["codes"] == ["replay-would-lose-data"]
    assert home.run("salvage no-auth -o open.db --accept-loss")["codes"] == ["rescue-auth-unknown"]
    assert home.run("salvage zeros -o none.db --rescue")["codes"] == ["nothing-to-rescue"]
    assert home.run("salvage no-meta -o none.db --rescue --to-revision 5")["exit"] == 4
    predicted = home.run("inspect no-meta")["rescue"]
    assert home.files() == before
    found = home.run("salvage no-meta -o rescued.db --accept-loss")
    assert found["rescue"].items() <= predicted.items()
    assert (found["keys"], found["rescue"]["auth"]) == (len(home.keys), "on")
    assert home.run("salvage no-auth -o open.db --accept-loss --accept-no-auth")["rescue"]["auth"] == "unknown"


def test_a_rescue_lists_its_uncertain_keys(home: Home) -> None:
    pages = (home.path / "data/member/snap/db").read_bytes()
    blocks = (pages[at : at + 4096] for at in range(0, len(pages), 4096))
    (home.path / "hole.db").write_bytes(b"".join(bytes(4096) if b"value-1." in one else one for one in blocks))
    found = home.run("salvage hole.db -o holed.db --accept-loss --accept-no-auth")
    listing = Path(found["uncertain_file"])
    assert listing.stat().st_mode & 0o777 == 0o600
    assert listing.read_text().count("\n/registry/") == found["rescue"]["listed"]
    assert "# Records may be missing from revision" in listing.read_text()
    assert "value-" not in listing.read_text()


@pytest.mark.parametrize("way", ["base", "replay", "rescue", "earlier"])
def test_alarms_are_cleared_in_the_result_only(home: Home, alarmed: Path, way: str, tmp_path: Path) -> None:
    data = home.copy(alarmed.name, f"alarmed-{way}")
    if way == "replay":
        (data / "member/snap/db").unlink()
    if way == "earlier":
        shutil.rmtree(data / "member/wal")
    options = {"rescue": "--rescue", "earlier": "--to-revision 2"}.get(way, "")
    before, output = home.files(), home.path / f"{way}.db"
    found = home.run(f"salvage {data.name} -o {output.name} --etcd ./etcd --accept-loss {options}")
    assert (found["cleared_alarms"], found["quota_bytes"]) == (["CORRUPT", "NOSPACE"], 64 << 20)
    assert home.files() == before | {output: output.stat().st_mtime_ns}
    with restored(home.etcd, output, tmp_path) as member:
        assert etcdctl(member, "put", "new", "x") == "OK\n"


def test_a_snapshot_on_which_etcd_refuses_a_write_is_not_written(home: Home) -> None:
    """Only etcd notices that root has lost its role."""
    data = home.copy("data", "no-root", "wal")
    database = data / "member/snap/db"
    database.write_bytes(database.read_bytes().replace(b"\x1a\x04root", b"\x1a\x04ruut"))
    before = home.files()
    found = home.run("salvage no-root -o no-root.db --etcd ./etcd --accept-loss")
    assert (found["codes"], home.files()) == (["replay-failed"], before)
    assert "refused a write" in found["message"]
    assert home.run("salvage no-root -o none.db --etcd ./etcd --accept-loss --to-revision 9")["codes"] == [
        "replay-failed"
    ]
    home.copy("data/member/wal", "no-root/member/wal")
    found = home.run("salvage no-root -o no-root.db --etcd ./etcd")
    assert (found["base"], found["keys"], found["tried_with"]) == ("", len(home.keys), home.etcd.version)


def test_an_older_etcd_neither_replays_nor_tries(home: Home) -> None:
    fake = home.path / "old-etcd"
    fake.write_text("#!/bin/sh\necho etcd Version: 3.2.0\n")
    fake.chmod(0o755)
    home.copy("data", "only-wal", "db")
    for name in ("only-wal", "damaged"):
        found = home.run(f"salvage {name} -o none.db --etcd ./old-etcd")
        assert found["codes"] == ["snapshot-too-new"]
        assert f"etcd {home.etcd.version[:3]} " in found["next"][0]
    assert home.run("salvage data -o untried.db --etcd ./old-etcd")["tried_with"] == ""


def has_version_after_put(member: Member) -> bool:
    """etcd may record the cluster's version only seconds after its first write."""
    member.client(30).call("kv/put", key=b64(b"a"))
    return any(b"/0/version" in path.read_bytes() for path in member.data.glob("member/snap/*.snap"))


def test_each_file_shows_the_release_that_wrote_it(etcds: list[Etcd], tmp_path: Path) -> None:
    for etcd in etcds:
        with Cluster.of(etcd, tmp_path / etcd.version, 1, "--snapshot-count=5", "--max-snapshots=0") as cluster:
            [member] = cluster.members
            for line in ("user add a:b", "user passwd a --interactive=false"):
                etcdctl(member, *line.split())
            until("a Raft snapshot with the version", partial(has_version_after_put, member))
            assert member.process
            member.process.terminate()  # which finishes any snapshot that is being written
            member.process.wait()
            snap, [wal] = max(member.data.glob("member/snap/*.snap")), member.data.glob("member/wal/*.wal")
            release, [entries] = release_of(etcd.version), read_remains("", [(wal.name, wal.read_bytes())]).stretches
            assert release_of(read_snapshot_version(snap.read_bytes())) == release
            assert read_releases(entries)[0] == release
            about_users = [one for one in entries if not one.type and getattr(read_request(one.data), "body", b"")]
            assert [read_releases([one])[1] for one in about_users] == [(3, 5) if release >= (3, 5) else ()] * 2


def test_paths_in_an_archive_are_complete(home: Home) -> None:
    shutil.make_archive(f"{home.path}/packed", "tar", home.path, "damaged")
    found = home.run("salvage packed.tar -o packed.db --etcd ./etcd")
    assert (found["base"], found["wal"]) == ("packed.tar/damaged/member/snap/db", "packed.tar/damaged/member/wal")


def test_advised_commands_work_for_a_name_in_latin_1(home: Home) -> None:
    name = os.fsdecode(b"caf\xe9 'a'%s")
    home.copy("data", name)
    inspected = home.run(f"inspect {shlex.quote(name)}")["next"][0]
    [deletion] = home.run(f"history {shlex.quote(name)}")["deletions"]
    for line in (inspected, deletion["command"]):
        script = f'requorum() {{ test -d "$2/member"; }}; {line}'
        assert line.isprintable()
        assert subprocess.run(["sh", "-c", script], cwd=home.path, check=False).returncode == 0


def test_verify_points_to_inspect(home: Home) -> None:
    assert f"requorum inspect {home.path}/data" in home.run("verify data")["message"]


def test_a_stale_root_page_does_not_pass_for_the_whole_database(home: Home) -> None:
    with Cluster.of(home.etcd, home.path / "wide", 1) as cluster:
        client = cluster.members[0].client()
        for n in range(80):
            client.call("kv/put", key=b64(b"%d" % n), value=b64(bytes(500)))
        etcdctl(cluster.members[0], "snapshot", "save", f"{home.path}/wide.db")
    pages = (home.path / "wide.db").read_bytes()[:-32]
    (home.path / "stale.db").write_bytes(damage("stale-root", pages, random.Random(0)))
    assert home.run("salvage stale.db -o whole.db --accept-loss")["keys"] == 80


def test_a_key_cannot_forge_a_line_of_the_uncertain_keys() -> None:
    fake = SimpleNamespace(uncertain_keys=[UncertainKey(b"#a\t\n\x1b\xff", 7, "old")], missing=())
    assert list(list_uncertain(fake))[1:] == [rb"\x23a\t\n\x1b\xff" + b"\t7\told\n"]


def test_a_promoted_learner_counts_as_a_voter(home: Home) -> None:
    """Two of the three voters acknowledge a write while the first is down."""
    with Cluster.of(home.etcd, home.path / "promoted", 1, "--strict-reconfig-check=false") as cluster:
        [first] = cluster.members
        joiners = Cluster.of(home.etcd, home.path / "promoted", 3).members[1:]
        for joiner in joiners:
            added = first.client().call("cluster/member/add", peerURLs=[joiner.peer], isLearner=True)
            cluster.members.append(joiner)
            joiner.start(cluster.members, state="existing")
            until("the learner is promoted", partial(_try_promotion, first, added["member"]["ID"]))
            until("the new voter serves", joiner.serves)
        etcdctl(first, "put", "early", "x")
        first.kill()
        until("the others have a leader", joiners[0].serves)
        etcdctl(joiners[0], "put", "late", "x")
        cluster.kill()
        home.copy(str(first.data), "first-voter")
        home.copy(str(joiners[0].data), "second-voter")
    alone = home.run("salvage first-voter -o one-voter.db --etcd ./etcd")
    assert alone["codes"] == ["replay-would-lose-data"]
    assert "Only 1 of 3 WALs" in alone["message"]
    together = home.run("salvage first-voter second-voter -o two-voters.db --etcd ./etcd")
    assert (together["losses"], together["keys"]) == ([], 2)


def _try_promotion(leader: Member, member_id: str) -> bool:
    try:
        leader.client().call("cluster/member/promote", ID=member_id)
    except BUSY:
        return False
    return True


def test_the_same_damage_is_described_once(home: Home) -> None:
    for name in ("alike-0", "alike-1", "alike-2"):
        (home.copy("data", name) / "member/snap/db").write_bytes(bytes(1 << 16))
    found = home.run("salvage alike-0 alike-1 alike-2 -o alike.db --etcd ./etcd")
    [warning] = [text for text in found["warnings"] if "is damaged" in text]
    assert all(f"alike-{number}/" in warning for number in range(3))
