"""`requorum get` and `requorum diff` on random data of real etcd. etcdctl judges the output."""

import gzip
import json
import os
import pty
import random
import re
import shutil
import signal
import subprocess
import sys
import tarfile
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

import pytest

from lab import binaries
from requorum import cli
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.wal_records import RecordingKeyspace
from tests.encrypted_backups import compress, encrypt, new_key
from tests.real_etcd.members import AWKWARD, ctl, everything, put
from tests.real_etcd.tail_cluster import Cluster, Etcd, b64, until

NAMES = [b"/app/%d/%d" % (n % 3, n) for n in range(30)] + [*AWKWARD, b"\xff\xff", b"--"]
ALL = ("", "--prefix")
ALL_JSON = (*ALL, "-w", "json")


@dataclass
class Recording:
    """`old.db` and `new.db` are snapshots. `data` has the database of the first, and the WAL up to the second."""

    folder: Path
    answers: dict[tuple[str, ...], subprocess.CompletedProcess] = field(default_factory=dict)
    old: dict = field(default_factory=dict)
    new: dict = field(default_factory=dict)
    deleted_at: int = 0
    early_revision: int = 0
    """A revision that every database has compacted."""
    early: bytes = b""


def write_randomly(member, rng, count):
    client, leases = member.client(30), []
    for _ in range(count):
        key, value = b64(rng.choice(NAMES)), b64(rng.randbytes(rng.choice((0, 5, 200, 6000))))
        writing = {"key": key, "value": value, "lease": rng.choice(["0", "0", *leases])}
        compare = {"key": b64(rng.choice(NAMES)), **rng.choice(({"target": "VALUE"}, {"version": "0"}))}
        branches = {"success": [{"request_put": writing}], "failure": [{"request_delete_range": {"key": key}}]}
        requests = [
            *[("kv/put", writing)] * 12,
            *[("kv/txn", {"compare": [compare], **branches})] * 4,
            ("kv/put", {"key": key, "ignore_value": True}),
            ("kv/put", {"key": key, "value": value, "ignore_lease": True}),
            ("kv/deleterange", {"key": key}),
            ("kv/deleterange", {"key": b64(b"/app/1/1"), "range_end": b64(b"/app/1/2")}),
            ("lease/grant", {"TTL": "3600", "ID": str(rng.getrandbits(62))}),
            ("kv/lease/revoke", {"ID": rng.choice(["1", *leases])}),
        ]
        path, body = rng.choice(requests)
        with suppress(ValueError):  # etcd refuses a missing key or lease, but the WAL has the request
            client.call(path, **body)
        leases += [body["ID"]] if path == "lease/grant" else []


def ask(member, *words):
    command = [str(member.etcd.folder / "etcdctl"), f"--endpoints=127.0.0.1:{member.client_port}", "get", *words]
    return subprocess.run(command, env={"ETCDCTL_API": "3"}, capture_output=True, check=False)


def record(etcd, folder, seed):
    made, rng = Recording(folder), random.Random(seed + etcd.version)
    with Cluster.of(etcd, folder / "cluster", 1) as cluster:
        [member] = cluster.members
        write_randomly(member, rng, 60)
        for lease in ("77", "78"):
            member.client(30).call("lease/grant", TTL="3600", ID=lease)
            put(member, {b"leased" + lease.encode(): b"x"}, lease=lease)
        made.early_revision = put(member, {b"only-in-wal": b"\0\xff\n", b"only-too": b"x"})
        made.early = ask(member, *ALL).stdout
        member.client(30).call("kv/deleterange", key=b64(b"only-in-wal"))
        member.client(30).call("kv/deleterange", key=b64(b"only-too"))
        write_randomly(member, rng, 30)
        ctl(member, "compact", "--physical", str(put(member, {b"live": b"one\x1b[2J\ntwo", b"same": b"x"}) - 9))
        write_randomly(member, rng, 40)
        made.old = everything(member)
        ctl(member, "snapshot", "save", str(folder / "old.db"))
        member.copy_database(folder / "db")
        write_randomly(member, rng, 30)
        without_operand = [{"key": b64(b"live"), "target": "VALUE"}]  # etcd 3.2 takes that for equal
        member.client(30).call("kv/txn", compare=without_operand, success=[{"request_put": {"key": b64(b"3.2")}}])
        compacted = put(member, {b"gone": b"hidden-value", b"same": b"x"})
        member.client(30).call("kv/lease/revoke", ID="77")
        write_randomly(member, rng, 40)
        ctl(member, "compact", "--physical", str(compacted))
        made.deleted_at = int(member.client(30).call("kv/deleterange", key=b64(b"gone"))["header"]["revision"])
        last = put(member, {b"last": b"hidden-value"})
        member.wait_for_wal()
        queries = [ALL, ALL_JSON, ("live",), ("gone", "-w", "json"), ("--", "-dash"), ("--", "--"), ("/app/1",)]
        queries += [(os.fsdecode(b"\xff"), "--prefix"), ("live", "--keys-only", "--print-value-only")]
        queries += [("/app/1", "--prefix", one) for one in ("--keys-only", "--print-value-only", "--write-out=json")]
        queries += [(*ALL_JSON, "--keys-only"), (*ALL, "--count-only"), (*ALL_JSON, "--print-value-only"), ("",)]
        queries += [("/app/1", "/app/2/2"), ("z", "a"), ("live", ""), ("a", "b", "--prefix"), (*ALL, "--from-key")]
        queries += [("leased", "--from-key"), ("", "--from-key"), (*ALL, "--hex"), (*ALL, "--hex", "--keys-only")]
        queries += [(*ALL, "--limit=3"), (*ALL, "--limit=-1"), (*ALL_JSON, "--limit=3"), (*ALL_JSON, "--limit=999")]
        revisions = (-1, compacted, rng.randint(compacted, last), last, last + 1)
        queries += [(*ALL_JSON, f"--rev={one}") for one in revisions]
        queries += [(*ALL, "--count-only", "-w", "fields")] * (etcd.version >= "3.5")
        made.answers, made.new = {words: ask(member, *words) for words in queries}, everything(member)
        ctl(member, "snapshot", "save", str(folder / "new.db"))
        member.kill()
        shutil.copytree(member.data, folder / "data")
    shutil.copyfile(folder / "db", folder / "data/member/snap/db")
    return made


@pytest.fixture(scope="module")
def recordings(etcds, tmp_path_factory, seed):
    versions = [Etcd(Path(binaries.directory("3.2"))), *etcds]
    folders = [tmp_path_factory.mktemp("get") for _ in versions]
    with ThreadPoolExecutor() as pool:
        return list(pool.map(record, versions, folders, [seed] * len(versions)))


@pytest.fixture
def made(recordings):
    return recordings[-1]


@pytest.fixture
def run(capfdbinary, monkeypatch):
    monkeypatch.setattr("requorum.plugin.signals.install_handlers", lambda: None)

    def run(*words):
        try:
            code = cli.main(list(map(str, words)))
        except SystemExit as error:
            code = error.code
        out, errors = capfdbinary.readouterr()
        return code, out, " ".join(errors.decode().split())

    return run


def start(*words, **settings):
    return subprocess.Popen([sys.executable, "-m", "requorum", *map(str, words)], stderr=subprocess.PIPE, **settings)


def without_ids(output):
    output = re.sub(rb'"(cluster|member)_id":\d+,|,"raft_term":\d+', b"", output)
    return re.sub(rb'"(ClusterID|MemberID|RaftTerm)" : \d+\n', b"", output)


def zero(path, start, length):
    with path.open("r+b") as file:
        file.seek(start)
        file.write(bytes(length))


@pytest.mark.parametrize(("name", "known"), [("data", bytes), ("new.db", without_ids)])
def test_the_output_is_that_of_etcdctl(recordings, run, name, known):
    for made in recordings:
        for words, answer in made.answers.items():
            code, out, errors = run("get", made.folder / name, *words)
            assert (known(out), bool(code)) == (known(answer.stdout), bool(answer.returncode)) or (
                code == 4 and b"unknown flag" in answer.stderr
            ), (made.folder, words, errors)
            if found := re.search(r"Error: +(etcdserver: mvcc: .*)", answer.stderr.decode(errors="replace")):
                assert (code, found[1] in errors) == (answer.returncode, True)
            assert code or not errors or "gone" in words


@pytest.mark.parametrize("name", ["data", "new.db"])
def test_a_deleted_key_is_read_at_the_revision_that_is_named(made, run, name):
    code, out, errors = run("get", made.folder / name, "gone")
    assert (code, out) == (0, b"")
    assert f"`--rev {made.deleted_at - 1}`" in errors
    assert run("get", made.folder / name, "gone", "--rev", made.deleted_at - 1) == (0, b"gone\nhidden-value\n", "")


def test_a_compacted_revision_is_read_from_the_wal(recordings, run):
    for made in recordings:
        at = f"--rev={made.early_revision}"
        assert run("get", made.folder / "data", *ALL, at)[:2] == (0, made.early)
        assert f"`--rev {made.early_revision}`" in run("get", made.folder / "data", "only-in-wal")[2]
        assert f"`--rev {made.early_revision}`" in run("get", made.folder / "data", "only-", "--prefix")[2]
        assert run("get", made.folder / "data", "only-in-wal", at, "-w", "raw")[:2] == (0, b"\0\xff\n")
        code, _, errors = run("get", made.folder / "new.db", *ALL, at)
        assert code == 1
        assert "etcdserver: mvcc: required revision has been compacted" in errors


def test_raw_output_needs_exactly_one_key(made, run):
    assert run("get", made.folder / "new.db", "gone", "-w", "raw")[:2] == (1, b"")
    assert run("get", made.folder / "new.db", *ALL, "-w", "raw")[:2] == (4, b"")


@pytest.mark.parametrize(("name", "database"), [("data", "member/snap/db"), ("", "new.db")])
def test_keys_are_read_without_meta_pages(recordings, run, tmp_path, name, database):
    for made in recordings:
        folder = shutil.copytree(made.folder / name, tmp_path / made.folder.name)
        zero(folder / database, 0, 8192)
        code, out, errors = run("get", folder / database, *ALL)
        assert (code, out) == (1, made.answers[ALL].stdout)
        assert "meta pages" in errors
        assert run("diff", made.folder / "new.db", folder / database)[0] == 2


def test_a_key_whose_last_write_is_lost_is_marked(made, run, tmp_path):
    copy = Path(shutil.copy(made.folder / "new.db", tmp_path))
    tombstone = made.deleted_at.to_bytes(8, "big") + b"_" + bytes(8) + b"t"
    for found in re.finditer(re.escape(tombstone), copy.read_bytes()):
        zero(copy, found.start(), len(tombstone))
    code, out, errors = run("get", copy, "gone")
    assert (code, out) == (1, b"gone\nhidden-value\n")
    assert "uncertain gone: " in errors


def test_only_committed_writes_are_included(etcds, run, tmp_path):
    with Cluster.of(etcds[-1], tmp_path / "cluster", 3) as cluster:
        statuses = [(one, one.client(30).call("maintenance/status")) for one in cluster.members]
        [leader] = [one for one, status in statuses if status["leader"] == status["header"]["member_id"]]
        put(leader, {b"k": b"committed"})
        for one in cluster.members:
            one.wait_for_wal()
        for one in cluster.members:
            if one is not leader:
                one.kill()
        with suppress(OSError, ValueError):
            leader.client(0.2).call("kv/put", key=b64(b"k"), value=b64(b"never-acknowledged"))
        [segment] = leader.data.glob("member/wal/*.wal")
        until("the write is in the WAL", lambda: b"never-acknowledged" in segment.read_bytes())
        cluster.kill()
        for path in (leader.data, cluster.folder):
            code, out, errors = run("get", path, "k")
            assert (code, out) == (0, b"k\ncommitted\n")
            assert "Left out: 1 write in the WAL" in errors
            assert "these keys" not in run("get", path, "other")[2]
            revision = re.search(r"these keys: k .*`--rev (\d+)`", errors)[1]
            code, out, doubt = run("get", path, "k", "--rev", revision)
            assert (code, out) == (0, b"k\nnever-acknowledged\n")
            assert "may or may not have committed" in doubt
        assert "newest of 3 copies" in errors


def test_writes_that_the_model_cannot_apply_are_counted(made, run, monkeypatch):
    original = RecordingKeyspace._put

    def fail_within_transaction(self, put):
        if put.key == b"same":
            raise DataError("unpredictable")
        original(self, put)

    monkeypatch.setattr(RecordingKeyspace, "_put", fail_within_transaction)
    _, out, errors = run("get", made.folder / "data", "gone", "-w", "json")
    answer = json.loads(out)
    assert "kvs" not in answer
    assert "may change these keys: gone " in errors
    assert re.search(rf"Left out: \d+ writes .* after revision {answer['header']['revision']}\.", errors)
    assert run("get", made.folder / "new.db", "gone", "--rev", answer["header"]["revision"] + 1)[1].startswith(b"gone")


def test_diff_agrees_with_etcd_and_prints_no_value(recordings, run):
    for made in recordings:
        old, new = ({one["key"]: one.get("value") for one in side["kvs"]} for side in (made.old, made.new))
        changed = [key for key in old.keys() & new.keys() if old[key] != new[key]]
        expected = {"added": new.keys() - old.keys(), "removed": old.keys() - new.keys(), "changed": set(changed)}
        with start("diff", made.folder / "old.db", made.folder / "data", "--json", stdout=subprocess.PIPE) as process:
            document = json.loads(process.communicate()[0])
        assert (process.returncode, document["class"]) == (1, "different")
        for kind, keys in expected.items():
            assert {b64(one.encode().decode("unicode_escape").encode("latin-1")) for one in document[kind]} == keys
        code, out, _ = run("diff", made.folder / "old.db", made.folder / "new.db", "--all")
        assert (code, len(re.findall(rb"^  [-+~] ", out, re.M))) == (1, sum(map(len, expected.values())))
        assert b"hidden-value" not in out
        assert run("diff", made.folder / "old.db", made.folder / "new.db")[1].count(b"\n") < 24
        assert run("diff", made.folder / "old.db", made.folder / "new.db", "--prefix", "same")[0] == 0
        assert run("diff", made.folder / "new.db", made.folder / "data")[0] == 0


def test_wrong_input_is_refused(recordings, made, run, tmp_path):
    assert run("diff", made.folder / "old.db", tmp_path / "missing")[0] == run("diff", tmp_path)[0] == 2
    for number, one in enumerate(recordings[:2]):
        shutil.copytree(one.folder / "data", tmp_path / str(number))
    code, out, errors = run("get", tmp_path, "live")
    assert (code, out, "different clusters" in errors) == (4, b"", True)


@pytest.mark.parametrize("names", [("old.db", "new.db"), ("data",), ("data", "new.db")])
def test_every_range_of_history_is_reached(made, run, tmp_path, names):
    subprocess.run(["cp", "-r", *names, tmp_path], cwd=made.folder, check=True)
    with start("history", tmp_path, "--json", stdout=subprocess.PIPE) as process:
        ranges = json.loads(process.communicate()[0])["ranges"]
    for revision in (part[end] for part in ranges for end in ("first", "last")):
        assert run("get", tmp_path, "live", "--rev", revision)[0] == 0
    old = run("get", tmp_path, *ALL, "--rev", made.old["header"]["revision"])
    assert old[:2] == run("get", made.folder / "old.db", *ALL)[:2]


def test_advice_about_a_second_path_names_the_command_that_takes_one(etcds, made, run, tmp_path):
    data, tool = tmp_path / "data", etcds[0].folder / "etcdctl"
    command = [tool, "snapshot", "restore", made.folder / "old.db", "--data-dir", data]
    subprocess.run(command, env={"ETCDCTL_API": "3"}, check=True, capture_output=True)
    (data / "member/snap/db").unlink()
    code, out, errors = run("get", data, "live")
    assert (code, out) == (1, b"")
    assert "as another path of `requorum salvage`" in errors


def test_diff_exits_with_trouble_if_its_warnings_have_no_reader(made, tmp_path):
    zero(copy := Path(shutil.copy(made.folder / "new.db", tmp_path)), 0, 8192)
    with start("diff", made.folder / "new.db", copy, stdout=subprocess.DEVNULL) as process:
        process.stderr.close()
    assert process.returncode == 2


def test_packed_and_encrypted_files_are_read(made, run, tmp_path):
    content, key = (made.folder / "new.db").read_bytes(), tmp_path / "key"
    (tmp_path / "db.gz").write_bytes(gzip.compress(content))
    (tmp_path / "snapshot.db.zst.age").write_bytes(encrypt(compress(content), new_key(key)))
    with tarfile.open(tmp_path / "data.tar", "w") as archive:
        archive.add(made.folder / "data", "etcd")
    for name in ("db.gz", "snapshot.db.zst.age", "data.tar"):
        assert run("get", tmp_path / name, *ALL, "--identity", key) == (0, made.answers[ALL].stdout, "")
        assert run("diff", tmp_path / name, made.folder / "new.db", "--identity", key)[0] == 0


def test_a_terminal_gets_no_control_characters(made):
    ours, theirs = pty.openpty()
    with start("get", made.folder / "new.db", "live", stdout=theirs) as process:
        process.communicate()
    assert os.read(ours, 1000) == b"live\r\none\\x1b[2J\r\ntwo\r\n"
    os.close(ours)
    os.close(theirs)


@pytest.mark.parametrize("number", [0, signal.SIGINT, signal.SIGTERM])
def test_a_closed_pipe_or_a_signal_leaves_nothing_behind(made, tmp_path, number):
    (tmp_path / "db.gz").write_bytes(gzip.compress((made.folder / "new.db").read_bytes()))
    (temporary := tmp_path / "tmp").mkdir()
    settings = {"stdout": subprocess.PIPE, "pipesize": 4096, "bufsize": 0, "env": {"TMPDIR": str(temporary)}}
    settings["preexec_fn"] = lambda: signal.signal(signal.SIGINT, signal.SIG_DFL)
    with start("get", tmp_path / "db.gz", *ALL_JSON, **settings) as process:
        assert process.stdout.read(1) == b"{"
        assert any(temporary.iterdir())
        if number:
            process.send_signal(number)
            process.wait(60)
        process.stdout.close()
        errors = process.stderr.read()
    assert (process.returncode, errors) == ((2, b"\nInterrupted.\n") if number else (0, b""))
    assert not any(temporary.iterdir())
