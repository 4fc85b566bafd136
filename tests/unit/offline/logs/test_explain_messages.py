"""`requorum explain` with a message or a log. The wording of the samples is that of etcd's sources and public reports."""

import gzip
import importlib
import io
import json
import random
import re
import subprocess
import sys
import tracemalloc
from collections.abc import Callable
from itertools import repeat
from pathlib import Path

import pytest

from requorum import cli
from requorum.common import bundle
from requorum.offline.backups.file_types import DECOMPRESSORS
from requorum.offline.logs.scan import scan
from requorum.offline.logs.situations import SITUATIONS, Situation

SAMPLES = r"""
files-deleted {"level":"fatal","msg":"failed to purge wal file","error":"open d/member/wal: no such file or directory"}
files-deleted etcd 812 etcd 9u REG 8,1 20480 131 /var/lib/etcd/member/snap/db (deleted)
no-access {"level":"fatal","msg":"failed to purge snap db file","error":"open /d/member/snap: permission denied"}
disk-full C | etcdserver: open wal error: write /d/member/wal/0.tmp: no space left on device
login-refused Error: etcdserver: permission denied
quota-full Error from server: rpc error: code = Unknown desc = etcdserver: mvcc: database space exceeded
database-behind {"level":"warn","msg":"failed to find [SNAPSHOT-INDEX].snap.db","snapshot-index":470047}
database-damaged panic: assertion failed: Page expected to be: 36312, but self identifies as 0
database-damaged panic: page 1938 already freed
wal-damaged {"level":"fatal","msg":"discovery failed","error":"wal: max entry size limit exceeded, recBytes: 634"}
entries-lost panic: tocommit(4312) is out of range [lastIndex(0)].
member-list-damaged {"level":"panic","msg":"failed to update; member unknown","unknown-remote-peer-id":"8e"}
member-list-damaged C | etcdserver/membership: error updating attributes of unknown member 8e
member-id-unknown Error: etcdserver: member not found
members-diverged memberID:13803658152347727308 alarm:CORRUPT
cluster-id-mismatch May 26 22:00:14 a etcd[63]: request sent was ignored (cluster ID mismatch: peer[6e]=b3, local=1c)
member-emptied {"level":"fatal","msg":"discovery failed","error":"member 8e9e05c5 has already been bootstrapped"}
address-changed time="2021-03-23T15:49:28Z" level=info msg="this server is a not a member of the etcd cluster."
certificate-expired Err: "transport: authentication handshake failed:\nx509: certificate has expired or is not yet valid"
certificate-absent {"msg":"rejected connection on peer endpoint","error":"tls: client didn't provide a certificate"}
certificate-setting {"msg":"listener failed","error":"tls: found a certificate rather than a key in the PEM for the private key"}
certificate-wrong {"msg":"rejected connection","error":"tls: \"192.0.2.1\" does not match any of DNSNames [\"a\"]"}
settings-wrong {"level":"fatal","msg":"discovery failed","error":"couldn\u0027t find local name \"a\""}
slow W | etcdserver: read-only range request "key:\"/a\" " with result "size:5" took too long (1.2s) to execute
no-leader E | etcdserver: publish error: etcdserver: request timed out
timeouts {"level":"warn","msg":"waiting for ReadIndex response took too long, retrying","sent-request-id":1}
member-unknown {"level":"warn","msg":"ignored streaming request; ID mismatch","remote-peer-id-from":"37"}
peer-removed W | rafthttp: rejected the stream from peer 3760a4ec since it was removed
election {"level":"warn","msg":"leadership transfer failed","error":"etcdserver: unhealthy cluster"}
bootstrap-data-differs level=fatal msg="bootstrap data already found and encrypted with different token"
name-unresolved {"msg":"prober detected unhealthy status","error":"dial tcp: lookup a on 192.0.2.1:53: no such host"}
cannot-execute etcd.service: Main process exited, code=exited, status=203/EXEC
killed etcd.service: Main process exited, code=killed, status=9/KILL
already-running {"level":"info","msg":"db file is flocked by another process, or taking too long"}
out-of-memory {"level":"panic","msg":"failed to open database","error":"cannot allocate memory"}
client-failed INFO: demoted self because DCS is not accessible and I was a leader
client-failed [lua] config_etcd.lua:65: no healthy etcd endpoint available, next retry after 2s
slow {"msg":"apply request took too long","request":"key:\"/pods/oom-killer\" range_end:\"/pods/out-of-memory\" "}
timeouts Probe failed: Get "http://127.0.0.1:2381/health?exclude=NOSPACE": context deadline exceeded
crash {"level":"panic","msg":"a message that no situation has"}
api-missing ERROR: Failed to get list of machines from http://192.0.2.1:2379/v2: 404 page not found
api-server-down Error from server: the server is currently unable to handle the request (get nodes)
health-failed etcd-2   Unhealthy   HTTP 503
member-emptied {"level":"warn","msg":"member has been registered with discovery service","name":"a"}
not-listening {"msg":"retrying of unary invoker failed","error":"error reading from server: EOF"}
scheme-mismatch {"msg":"retrying of unary invoker failed","error":"error reading server preface: connection reset by peer"}
slow [WARN] ["Slow etcd operation load"] ["time spent"=9s]
client-failed etcd.EtcdException: DELETE /v2/keys/a request failed
client-failed ERROR: Machines cache is empty
client-failed ["a service disconnect with etcd, process will exit"]
health-failed etcd cluster is unhealthy: hosts [192.0.2.1] failed to report healthy
name-unresolved failed to fetch data from etcd: a.invalid could not be resolved (3: Host not found)
not-listening code = DeadlineExceeded desc = latest balancer error: dial tcp 192.0.2.1:2379: connect: connection refused
api-server-down dial tcp 192.0.2.1:6443: connect: connection refused
api-server-down the server cannot complete the requested operation at this time (get nodes)
timeouts client: endpoint http://192.0.2.1:2379 exceeded header timeout
peer-unreachable W | rafthttp: health check for peer b5f5 could not connect: dial tcp 192.0.2.1:2380: connection refused
token-wrong level=fatal msg="starting kubernetes: preparing server: token CA hash does not match the Cluster CA certificate hash"
token-wrong FATA[0000] starting kubernetes: preparing server: https://192.0.2.1:6443/v1-k3s/server-bootstrap: 401 Unauthorized
reset-refused level=fatal msg="cannot perform cluster-reset while server URL is set"
reset-finished level=fatal msg="Managed etcd cluster membership was previously reset"
version-mismatch {"level":"fatal","msg":"discovery failed","error":"version \"3.7.0\" is not supported"}
version-mismatch panic: detected disallowed v2 WAL for stage --v2-deprecation=write-only [recovered]
health-failed [-]etcd failed: reason withheld
health-failed {"health":"false"}
health-failed Error: unhealthy cluster
timeouts 192.0.2.1:2379 is unhealthy: failed to commit proposal: context deadline exceeded
not-listening Failed to test etcd connection: dial tcp 127.0.0.1:2379: connect: connection refused
election Error from server: etcdserver: leader changed
join-count-differs C | etcdmain: error validating peerURLs {ClusterID:1c Members:[]}: member count is unequal
join-failed C | etcdmain: error validating peerURLs {ClusterID:1c}: PeerURLs: no match found for existing member (e5)
join-unanswered {"level":"fatal","msg":"discovery failed","error":"cannot fetch cluster info from peer urls"}
learner-limit level=fatal msg="ETCD join failed: etcdserver: too many learner members in cluster"
learner-behind etcdserver: can only promote a learner member which is in sync with leader
member-exists error creating local etcd static pod manifest file: etcdserver: Peer URLs already exists
change-refused Error: etcdserver: unhealthy cluster
"""
HEALTHY_START = b"""\
{"level":"warn","msg":"check file permission","error":"directory \\"/d\\" exist, but the permission is \\"drwxr-xr-x\\"."}
{"level":"warn","msg":"simple token is not cryptographically signed"}
{"level":"info","msg":"starting an etcd server","initial-corrupt-check":true,"quota-backend-bytes":2147483648}
{"level":"info","msg":"8e9e is starting a new election at term 1"}
{"level":"warn","msg":"prober detected unhealthy status","error":"dial tcp 192.0.2.1:2380: connect: connection refused"}
{"level":"info","msg":"peer became active","peer-id":"91bc"}
{"level":"info","msg":"raft.node: 8e9e elected leader 8e9e at term 2"}
{"level":"info","msg":"initial corruption checking passed; no corruption"}
{"level":"info","msg":"ready to serve client requests"}
"""
ELECTION = b"8e9e is starting a new election at term 2\n"
Pipe = Callable[[bytes], None]


@pytest.fixture
def pipe(monkeypatch: pytest.MonkeyPatch) -> Pipe:
    return lambda log: monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(log)))


def current_names(*blocks: bytes) -> list[str]:
    return [finding.situation.name for finding in scan(blocks) if not finding.has_ended]


@pytest.mark.parametrize("sample", SAMPLES.strip().splitlines())
def test_a_reported_message_is_recognized(sample: str) -> None:
    name, line = sample.split(" ", 1)
    assert current_names(line.encode()) == [name]


@pytest.mark.parametrize("situation", SITUATIONS, ids=lambda situation: situation.name)
def test_each_sign_and_example_shows_its_own_situation(situation: Situation) -> None:
    for sign in (*situation.signs, *situation.overriding, *situation.examples):
        line = sign if isinstance(sign, str) else " and ".join(sign)
        assert current_names(line.replace("%d", "7").encode()) == [situation.name], line
    assert (bundle.ROOT / "docs/guides" / situation.page.partition("#")[0]).is_file()


@pytest.mark.parametrize("situation", SITUATIONS, ids=lambda situation: situation.name)
def test_no_advice_is_destructive(situation: Situation) -> None:
    allowed = {"requorum plan -i prod.yaml", "requorum check -i prod.yaml", "requorum inspect FILE"}
    if situation.name == "files-deleted":
        allowed = {"requorum recover -i prod.yaml"}  # It asks before it changes anything.
    assert situation.command in allowed
    assert not re.search(r"(?i)--\w|\b(rm|mv|delete|remove|wipe|force|reset|etcdctl|etcdutl)\b", situation.advice)


@pytest.mark.parametrize("words", [["error verifying flags, --x=1"], ["error", "verifying", "flags,", "--x=1"]])
def test_a_message_needs_no_quotes(words: list[str], capsys: pytest.CaptureFixture[str]) -> None:
    assert cli.main(["explain", *words]) == 0
    assert capsys.readouterr().out.startswith("Likely situation: etcd rejects its settings (1 line)\n")


def test_a_cause_ranks_above_its_consequences(pipe: Pipe, capsys: pytest.CaptureFixture[str]) -> None:
    pipe(b"request timed out\n" * 30_000 + b"cluster ID mismatch\n" + b"request timed out again\n")
    assert cli.main(["explain"]) == 0
    text = capsys.readouterr().out
    assert re.findall(r"\((.*) lines?\)\n  > (.*)", text) == [
        ("1", "cluster ID mismatch"),
        ("30,001", "request timed out again"),
    ]


def test_a_healthy_start_is_no_fault(pipe: Pipe, capsys: pytest.CaptureFixture[str]) -> None:
    pipe(HEALTHY_START)
    assert cli.main(["explain", "-"]) == 1
    assert capsys.readouterr().out.startswith("Requorum recognizes no current fault")
    assert current_names(HEALTHY_START, ELECTION) == []
    assert current_names(HEALTHY_START, ELECTION, ELECTION) == ["no-leader"]


@pytest.mark.parametrize("release", ["3.2", "3.3", "3.4", "3.5", "3.6"])
def test_snapshots_purges_and_compactions_are_no_fault(release: str) -> None:
    recorded = Path(__file__).with_name("routine_messages.txt").read_bytes().splitlines()
    lines = [line.partition(b" ")[2] for line in recorded if line.startswith(release.encode())]
    assert len(lines) > 10
    assert [line for line in lines if current_names(line)] == []
    assert current_names(b"\n".join([b"etcdserver: no leader", *lines])) == ["no-leader"]


def test_a_peer_that_has_restarted_is_no_failed_join() -> None:
    stopping = b"E | rafthttp: failed to dial 205e on stream Message (peer 205e failed to find local node 9116)\n"
    assert current_names(stopping) == ["member-unknown"]
    assert current_names(stopping, b"I | rafthttp: peer 205e4d66cb5bdf82 became active") == []


def test_the_promotion_of_a_learner_ends_its_requests_for_a_former_member() -> None:
    """Until it has loaded a large snapshot, a learner may address a peer by the ID that this had before the recovery."""
    ignored = b"streaming request ignored (ID mismatch got a0532cbaa312a096 want 37c4316aac920fa7)\n" * 30
    promoted = b"promote member 24606d7ff7bbdca8 in cluster 294f121998773452\n"
    assert current_names(HEALTHY_START, ignored) == ["member-unknown"]
    assert current_names(HEALTHY_START, ignored, promoted) == []
    assert current_names(HEALTHY_START, ignored, promoted, ignored) == ["member-unknown"]


@pytest.mark.parametrize(
    "log",
    [
        b"E | etcdmain: forgot to set Type=notify in systemd service file?",
        b"go.etcd.io/etcd/wal/walpb.(*Record).Unmarshal(0xc0)\n\truntime/panic.go:884\nbbolt.(*DB).freepages(0x1)",
        b'{"level":"info","msg":"a setting","no-leader":false}',
        b"Failed to test etcd connection: context deadline exceeded\nConnection to etcd is ready",
        b"member 8e has already been bootstrapped\n" + HEALTHY_START,
        b'database space exceeded\n{"msg":"alarm disarmed","alarm":"NOSPACE"}',
        b"peer 37 became inactive\nstopped peer 37\nremoved peer 37\nrejected the stream since it was removed",
        b"ERROR: Error communicating with DCS\nINFO: no action. I am (a), the leader with the lock",
        HEALTHY_START + b"apply request took too long\n" * 3,
        b"request cluster ID mismatch\npeer 37 became active",
        b"health check for peer 37 could not connect\n" * 9 + b"ready to serve client requests",
        b"x509: certificate has expired\nestablished TCP streaming connection with remote peer",
        b"tls: bad certificate\nremoved remote peer",
        b"reconfigure breaks active quorum\nremoved peer 37",
        b"alarm NOSPACE raised by peer 8e\nstarting member 37 in cluster b3",
        b'alarm:CORRUPT\n{"msg":"starting local member"}',
        b"rejected connection: EOF\n" * 2,
        b"rejected connection: EOF\n/health OK",
        b"Error from server: the server is currently unable to handle the request (get pods.metrics.k8s.io)",
        b"http://192.0.2.1/favicon.ico: 404 page not found",
        b"dial tcp 127.0.0.1:6443: connect: connection refused\nk3s is up and running",
        b"upstream.invalid could not be resolved (3: Host not found)",
    ],
)
def test_no_fault_is_current(log: bytes) -> None:
    assert current_names(log) == []
    assert current_names(*log.splitlines(keepends=True)) == []


def test_port_probes_are_explained_but_are_no_fault_of_a_log(pipe: Pipe, capsys: pytest.CaptureFixture[str]) -> None:
    probe = b"rejected connection: EOF\n"
    assert current_names(b"\n", probe, b"\n") == ["connection-closed"]
    pipe(probe * 50)
    assert cli.main(["explain"]) == 1
    text = capsys.readouterr().out
    assert "This is harmless if" in text
    assert "Past" not in text


def test_an_alarm_outlasts_a_restart_and_another_alarm() -> None:
    assert current_names(b"alarm:NOSPACE\n", HEALTHY_START, b"alarm disarmed CORRUPT") == ["quota-full"]
    assert current_names(b"alarm:NOSPACE\nrestarting member 37 in cluster b3\nrestarting local member") == [
        "quota-full"
    ]


QUOTA_LINES = {
    "detected": "10:00:00 message exceeded backend quota; raising alarm",
    "logged": '10:00:00 {"msg":"alarm raised","alarm":"NOSPACE"}',
    "defragmented": "10:01:00 finished defragmenting directory",
    "refused": '10:01:01 {"msg":"failed to apply request","error":"etcdserver: no space"}',
    "k3s": '10:01:02 level=info msg="NOSPACE disarmed successfully"',
    "soon": "10:02:00 finished scheduled compaction",
    "later": "10:30:00 finished scheduled compaction",
    "diverged": "10:00:00 found hash mismatch",
    "replaced": "10:01:00 removed remote peer",
}


@pytest.mark.parametrize(
    ("events", "names"),
    [
        ("detected later", ["quota-full"]),
        ("detected refused later", ["quota-full"]),
        ("defragmented detected later", ["quota-full"]),
        ("detected defragmented", []),
        ("detected defragmented refused soon", ["quota-full"]),
        ("detected defragmented refused later", []),
        ("detected logged defragmented later", ["quota-full"]),
        ("logged refused k3s", []),
        ("k3s", []),
        ("diverged defragmented later", ["members-diverged"]),
        ("diverged replaced", []),
    ],
)
def test_an_alarm_ends_with_its_repair_if_etcd_does_not_log_its_end(events: str, names: list[str]) -> None:
    lines = [f"2026-01-01 {QUOTA_LINES[event]}\n".encode() for event in events.split()]
    assert current_names(*lines) == names
    assert current_names(b"".join(lines)) == names


@pytest.mark.parametrize(
    "form",
    [
        '{"level":"fatal","ts":"2026-01-01T10:00:00Z","msg":"discovery failed","error":"%s"}',
        '{"level":"panic","ts":"2026-01-01T10:00:00Z","msg":"%s"}',
        'Jan 01 10:00:00 server-1.example.com k3s[812]: time="2026-01-01T10:00:00Z" level=fatal msg="%s"',
        "2026-01-01 10:00:00.000000 C | etcdmain: %s",
        "FATA[0003] %s",
        "panic: %s [recovered]\n\tpanic: execute job failed",
        "panic: %s\n[signal SIGSEGV: segmentation violation]",
    ],
)
def test_an_unknown_fatal_error_is_quoted_and_not_blamed_on_the_data(form: str) -> None:
    error = "while doing something: " * 8 + "the reason"
    (finding,) = scan([(form % error).encode()])
    assert finding.situation.name == "crash"
    assert error in finding.line
    assert not re.search("damage|salvage", finding.situation.advice)


def test_the_temporary_etcd_of_k3s_does_not_end_a_wrong_token() -> None:
    log = b"encrypted with different token\n" + HEALTHY_START
    assert current_names(log) == ["bootstrap-data-differs"]
    assert current_names(log, b"k3s is up and running") == []


def test_the_first_election_after_peers_have_failed_shows_the_lack_of_a_leader() -> None:
    log = HEALTHY_START + b"etcdserver: unhealthy cluster\n" + b"lost TCP streaming connection with remote peer\n" * 8
    assert current_names(log, ELECTION) == ["no-leader", "peer-unreachable", "change-refused"]
    assert current_names(log, ELECTION, b"elected leader 8e9e") == ["peer-unreachable", "change-refused"]


def test_a_slow_disk_causes_elections_but_slow_requests_follow_them() -> None:
    log = b"slow fdatasync\n" + ELECTION + b"apply request took too long\n"
    assert current_names(HEALTHY_START, log * 20) == ["disk-slow", "no-leader", "slow"]


@pytest.mark.parametrize(
    ("warned", "worked", "names"),
    [
        ("2026-01-01T10:00:00Z", "2026-01-01T10:04:00Z", ["clock-skew"]),
        ("2026-01-01T10:00:00Z", "2026-01-01T10:06:00Z", []),
        ("Dec 31 23:50:00", "Jan  1 00:10:00", []),
        ("W0301 10:00:00.1", "I0301 11:00:00.1", []),
        ("2026-99-01T10:00:00Z", "2027-01-01T10:00:00Z", ["clock-skew"]),
    ],
)
def test_a_warning_that_has_stopped_is_past(warned: str, worked: str, names: list[str]) -> None:
    assert current_names(f"{warned} high clock drift\n{worked} finished scheduled compaction".encode()) == names


@pytest.mark.parametrize(
    ("reported", "names"),
    [("Jan 03 19:15:37", []), ("Jan 03 19:15:47", ["certificate-wrong"]), ("", ["certificate-wrong"])],
)
def test_a_failed_probe_may_be_reported_after_the_peer_is_back(reported: str, names: list[str]) -> None:
    probe = f"{reported} health check for peer e059 could not connect: remote error: tls: bad certificate"
    assert current_names(b"Jan 03 19:15:36 peer e059 became active\n", probe.encode()) == names


@pytest.mark.parametrize(("reported", "names"), [("Jan 03 19:15:48", []), ("Jan 03 19:16:30", ["certificate-wrong"])])
def test_a_rejection_may_be_logged_after_a_slow_name_lookup(reported: str, names: list[str]) -> None:
    rejection = f'{reported} rejected connection: tls: "172.18.0.1" does not match any of DNSNames ["etcd-2"]'
    assert current_names(b"Jan 03 19:15:36 peer e059 became active\n", rejection.encode()) == names


def test_the_colours_of_grep_are_ignored() -> None:
    assert current_names(b"cluster \x1b[01;31m\x1b[KID\x1b[m\x1b[K mismatch") == ["cluster-id-mismatch"]


def test_the_error_of_a_client_leads_to_the_log_of_etcd(capsys: pytest.CaptureFixture[str]) -> None:
    assert cli.main(["explain", "DCS is not accessible"]) == 0
    assert "journalctl -u etcd" in capsys.readouterr().out


@pytest.mark.parametrize("module", DECOMPRESSORS.values())
def test_a_compressed_log_is_read(module: str, pipe: Pipe, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    packed = importlib.import_module(module).compress(HEALTHY_START * 400 + b"crc mismatch\n")
    (tmp_path / "log").write_bytes(packed)
    pipe(packed)
    for word in ("-", str(tmp_path / "log")):
        assert cli.main(["explain", word]) == 0
        assert capsys.readouterr().out.startswith("Likely situation: The WAL is damaged (1 line)")


def test_each_file_is_judged_by_itself(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (tmp_path / "a").write_bytes(b"crc mismatch\n")
    (tmp_path / "b").write_bytes(b"no space left on device\n" + HEALTHY_START)
    assert cli.main(["explain", str(tmp_path / "a"), str(tmp_path / "b")]) == 0
    current, past = capsys.readouterr().out.split("Past or only occasional")
    assert f"Likely situation: The WAL is damaged (1 line in {tmp_path}/a)" in current
    assert f"The disk is full (1 line in {tmp_path}/b)" in past


UNREADABLE = {
    "No such file": b"",
    "damaged or incomplete": gzip.compress(HEALTHY_START)[:-20],
    "tar archive": gzip.compress(bytes(257) + b"ustar"),
    "binary journal": b"LPKSHHRH",
    "requorum inspect": bytes(16) + bytes.fromhex("edda0ced"),
}


@pytest.mark.parametrize("reason", UNREADABLE)
def test_an_unreadable_log_is_an_error(reason: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    if UNREADABLE[reason]:
        (tmp_path / "etcd.log").write_bytes(UNREADABLE[reason])
    with pytest.raises(SystemExit, match=r"^4$"):
        cli.main(["explain", str(tmp_path / "etcd.log")])
    assert reason in capsys.readouterr().err


def test_empty_input_lists_the_codes(pipe: Pipe, capsys: pytest.CaptureFixture[str]) -> None:
    pipe(b"")
    assert cli.main(["explain"]) == 0
    assert "alarm-nospace" in capsys.readouterr().out.splitlines()


def test_an_empty_log_is_not_taken_for_a_healthy_one(pipe: Pipe, capsys: pytest.CaptureFixture[str]) -> None:
    pipe(b"")
    assert cli.main(["explain", "-"]) == 1
    assert "The input is empty" in capsys.readouterr().err


def test_a_mistyped_code_is_still_a_usage_error() -> None:
    with pytest.raises(SystemExit, match=r"^4$"):
        cli.main(["explain", "alarm-nospac"])


@pytest.mark.parametrize(("count", "names"), [(3, []), (30, ["certificate-absent"])])
def test_a_few_connections_without_a_certificate_are_probes(count: int, names: list[str]) -> None:
    refused = b"Jan 03 19:15:36 rejected connection on peer endpoint: tls: client didn't provide a certificate\n"
    assert current_names(refused * count + b"Jan 03 19:15:40 finished scheduled compaction\n") == names


def test_a_pasted_refusal_explains_its_code(capsys: pytest.CaptureFixture[str]) -> None:
    assert cli.main(["explain", "cause [host-not-declared-lost] etcd-1: connection refused"]) == 0
    assert capsys.readouterr().out.startswith("host-not-declared-lost (")


def test_a_quoted_line_has_no_secrets_or_control_characters() -> None:
    (finding,) = scan([b"\x1b[31mno leader\x1b]0;x\x07\r\xff\xe2\x80\xae https://a:hunter2@h --pass\0word hunter2"])
    assert finding.line.isprintable()
    assert finding.line.startswith("no leader")
    assert "hunter2" not in finding.line


@pytest.mark.parametrize(
    ("printed", "quoted"),
    [
        ('{"level":"warn","msg":"apply request took too long","request":"hunter2"}', "apply request took too long"),
        ("\x1b[31mno leader at https://a:hunter2@h", "no leader at https://[redacted]@h"),
        ("no leader --pass\0word hunter2", "no leader --password"),
        ("no leader " + "<\u00e9" * 1000, "no leader <\u00e9<\u00e9"),
    ],
    ids=["record", "colour", "control character", "cut off"],
)
def test_a_line_of_a_docker_log_file_is_quoted_as_it_was_printed(printed: str, quoted: str) -> None:
    record = json.dumps({"log": f"{printed}\n", "stream": "stderr"}, separators=(",", ":"))
    (finding,) = scan([record.encode()])
    assert finding.line.startswith(quoted)
    assert "hunter2" not in finding.line


def test_a_damaged_line_of_a_docker_log_file_is_still_explained() -> None:
    assert current_names(b'{"log":"\\q \xff no leader"}') == ["no-leader"]


def test_a_wrong_mode_is_not_blamed_on_the_owner_alone() -> None:
    (finding,) = scan([b'cannot access data directory: directory "/d" exist without desired file permission'])
    assert "0700" in finding.situation.advice


@pytest.mark.parametrize("filler", [b"x " * 50_000, random.Random(0).randbytes(100_000)], ids=["one line", "binary"])
def test_a_large_log_is_read_in_flat_memory(filler: bytes) -> None:
    tracemalloc.start()
    try:
        (finding,) = scan([*repeat(filler, 100), b" cluster ID mis", b"match ", filler, filler, filler])
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert finding.line.endswith("cluster ID mismatch") or b"\n" in filler
    assert finding.situation.name == "cluster-id-mismatch"
    assert peak < 6_000_000


@pytest.mark.parametrize(
    ("words", "code", "outcome", "names"),
    [
        (["NOSPACE"], 0, "explained", ["quota-full"]),
        (["alarm-nospace"], 0, "explained", []),
        (["all is well"], 1, "unrecognized", []),
    ],
)
def test_json(words: list[str], code: int, outcome: str, names: list[str]) -> None:
    result = subprocess.run([sys.executable, "-m", "requorum", "explain", *words, "--json"], capture_output=True)
    document = json.loads(result.stdout)
    assert (result.returncode, document["exit"], document["class"]) == (code, code, outcome)
    assert [situation["name"] for situation in document["situations"]] == names


def test_a_late_read_index_is_not_about_a_learner() -> None:
    line = b"ignored out-of-date read index response; local node read indexes queueing up and waiting to be in sync with leader"
    assert "learner-behind" not in current_names(line)


def test_a_line_from_a_web_page_is_recognized() -> None:
    line = "etcdserver: mvcc: database space exceeded"
    (pasted,) = scan([line.replace(" ", "\xa0").encode()])
    assert pasted.situation == scan([line.encode()])[0].situation


@pytest.mark.parametrize("line_end", [b"\n", b"\r\n", b"\r"])
def test_any_line_end_separates_the_messages(line_end: bytes) -> None:
    messages = [b"etcdserver: mvcc: database space exceeded", b"panic: page 1938 already freed"]
    findings = scan([line_end.join(messages) + line_end])
    assert {finding.situation.name for finding in findings} == {"quota-full", "database-damaged"}
    assert findings == scan([b"\n".join(messages)])
