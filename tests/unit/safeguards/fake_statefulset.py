"""A fake StatefulSet. It takes the place of the API server and of the kubectl process, and so of the pods' scripts."""

import base64
import hashlib
import os
import re
import shlex
import threading
import time
from contextlib import suppress
from typing import IO, Any

from requorum.statefulset.access import programs
from requorum.statefulset.access.kubectl import Kubectl
from requorum.statefulset.access.proxy import Response
from requorum.statefulset.access.shell import load_script
from requorum.statefulset.facts.marker import MARKER
from requorum.statefulset.run import StatefulSetRun
from tests.unit.safeguards.outcome import FakeCluster, Plan
from tests.unit.safeguards.situation import (
    IMAGE,
    ROOM,
    VERSION,
    EtcdctlError,
    State,
    search,
    settings_of,
    wipe_unless_ready,
)
from tests.unit.statefulset import builders
from tests.unit.statefulset.fake_api import PODS, FakeApi, failure

DATA_DIR = "/data/etcd"
NO_ROUTE = "error dialing backend: dial tcp 192.0.2.9:10250: connect: no route to host"


class FakeStatefulSet(FakeCluster):
    def connect(self) -> dict[str, Any]:
        self.monkeypatch.setattr("requorum.statefulset.run.Kubectl", lambda *arguments: FakeKubectl(self, *arguments))
        self.monkeypatch.setattr("requorum.statefulset.examination.SETTLE_SECONDS", 0)
        self.monkeypatch.setattr("requorum.common.waiting.MAX_INTERVAL", 0)
        self.monkeypatch.setattr("requorum.statefulset.access.pods.BRIEF_SECONDS", 0)
        self.monkeypatch.setattr("requorum.statefulset.access.pods.START_SECONDS", 0)
        self.monkeypatch.setattr("requorum.statefulset.access.retries.PATIENCE_SECONDS", 0)
        return {"statefulset": {"context": "prod", "namespace": "shop", "name": "etcd"}}

    def read_plan(self, run: StatefulSetRun) -> Plan:
        work = run.work
        if work.forecast:
            return Plan(revision=work.forecast.revision, rebuilds=True, keeps_v2=False, index=self.find_index())
        revision = max(self.situation.member(name).data.revision() for name in work.kept)
        return Plan(
            revision=revision,
            rebuilds=work.stops_all,
            starts=work.start,
            replaces=work.replaced,
            keeps=frozenset(work.kept),
            index=self.find_index(work.kept),
        )


class FakeServer(FakeApi):
    """The API server, with the logs, and with nodes that can be unreachable."""

    def __init__(self, cluster: FakeStatefulSet) -> None:
        self._cluster = cluster
        self._situation = cluster.situation
        workload = self._build_workload()
        pods = []
        for number, member in enumerate(self._situation.members):
            if member.state is State.FAILING:
                last_exit = {"exitCode": 1, "reason": "Error"}
                pods.append(builders.pod(number, workload, waiting="CrashLoopBackOff", last_exit=last_exit))
            elif member.state is not State.STOPPED:
                pods.append(builders.pod(number, workload))
        super().__init__(workload, *pods)
        for number in range(len(self._situation.members)):
            self.claims |= {name: claim.manifest for name, claim in builders.claims(number).items()}
        for name, claim in self.claims.items():
            claim["metadata"]["uid"] = f"uid-of-{name}"

    def _build_workload(self) -> Any:
        situation = self._situation
        data_dir = "/unmounted/etcd" if situation.is_data_in_container else DATA_DIR
        settings = settings_of("$(POD)", situation.names, data_dir) | situation.settings
        command = ["etcd", *(f"--{flag}={value}" for flag, value in settings.items())]
        if situation.has_wiping_script:
            command = ["/bin/sh", "-c", f"{wipe_unless_ready(data_dir)}exec {' '.join(command)}\n"]
        is_scaled_down = all(member.state is State.STOPPED for member in situation.members)
        spec = {"replicas": 0 if is_scaled_down else len(situation.names), "podManagementPolicy": "Parallel"}
        metadata = {"annotations": {MARKER: builders.marker().text()}} if situation.is_unfinished else {}
        return builders.workload(metadata=metadata, spec=spec, image=IMAGE, command=command, args=[])

    def _answer(self, method: str, path: str, body: Any, content_type: str) -> Any:
        if path == "/version":
            return {"gitVersion": "v1.34.1"}
        if method == "PATCH" and re.fullmatch(rf"{PODS}/etcd-\d\?dryRun=All", path):
            return self.pods[path.removeprefix(f"{PODS}/")[:6]]
        if match := re.fullmatch(rf"{PODS}/https?:(etcd-\d):2379/proxy/metrics", path):
            return Response(200, self._cluster.read_metrics(match[1]))
        if "/events?" in path:
            return {"items": []}
        if match := re.fullmatch(rf"{PODS}/(etcd-\d)/log\?.*", path):
            return self._read_log(match[1], has_times="timestamps=true" in path)
        assert method == "GET" or "dryRun" in path or re.search(r"review|-(reader|client|dns)-", f"{path} {body}"), (
            f"the cluster was changed before the confirmation: {method} {path}"
        )
        try:
            return super()._answer(method, path, body, content_type)
        except AssertionError as error:
            self._cluster.reject(error)

    def _read_log(self, name: str, *, has_times: bool) -> Response:
        member = self._situation.member(name)
        if member.state is State.UNREACHABLE:
            return failure(500, "", f'Get "https://192.0.2.9:10250/containerLogs": {NO_ROUTE.partition(": ")[2]}')
        earlier = "".join(f"{line}\n" for line in member.log)
        if member.state is not State.FAILING:
            return Response(200, earlier)
        return Response(200, f"{earlier}{'2026-03-01T02:00:00.000000000Z ' if has_times else ''}{member.last_words}\n")

    def _create_pod(self, manifest: Any) -> Any:
        created = super()._create_pod(manifest)
        name = manifest["metadata"]["name"]
        if self._situation.member(name[:6]).state is State.UNREACHABLE and "-reader-" in name:
            manifest["status"] = {"phase": "Pending"}
        manifest["spec"].setdefault("nodeName", f"node-{name[5]}")
        return created


class ScriptError(Exception):
    """A command in a pod exits with 1 and this message."""


class FakeKubectl(Kubectl):
    """Answers `kubectl exec` without starting a process. Any other call fails the test."""

    def __init__(self, cluster: FakeStatefulSet, target: Any, on_command: Any) -> None:
        super().__init__(target, on_command, FakeServer(cluster))
        self._cluster = cluster
        self._situation = cluster.situation
        self._saved: dict[str, bytes] = {}

    def start(self, words: Any, stderr: Any = None) -> Any:
        if words[-1] == "jsonpath={.users[0].user.exec.command}":
            return FakeProcess(lambda: "")  # The context has no login plugin.
        if words[0] != "exec":
            self._cluster.reject(words)
        pod = words[2] if words[1] == "-i" else words[1]
        command = words[words.index("--") + 1 :]
        if command[2:3] == [load_script("frame.sh")]:
            return FakeFrame(lambda *request: self._run_script(pod[:6], *request), command[-1], stderr)
        return FakeProcess(lambda: self._run_in_member(pod, command))

    def _run_in_member(self, name: str, command: list[str]) -> str:
        member = self._situation.member(name)
        if member.state is State.UNREACHABLE:
            raise ScriptError(f"Error from server: {NO_ROUTE}")
        if command[0] == "etcdctl":
            return self._run_etcdctl(command[1:], name)
        script, arguments = command[2], command[4:]
        if script.startswith("ls -l /proc/"):
            return f"lrwx------ 1 0 0 64 Mar 1 02:00 7 -> {DATA_DIR}/member/snap/db{' (deleted)' * member.is_deleted}\nend\n"
        return self._run_script(name, script, arguments).decode()

    def _run_etcdctl(self, words: list[str], name: str) -> str:
        if match := re.search(r"--endpoints=http://(etcd-\d)", " ".join(words)):
            name = match[1]
        match [word for word in words if not word.startswith("-")]:
            case ["endpoint", "status"]:
                return self._situation.ask_etcd(name, "status")
            case ["endpoint", "hashkv"]:
                return self._situation.ask_etcd(name, "hash")
            case ["alarm", "list"] if self._situation.member(name).sync_seconds > 1:
                raise EtcdctlError("etcdserver: request timed out")
            case ["alarm", "list"]:
                return ""
            case ["get", ""] if "--from-key" not in words:
                raise EtcdctlError("etcdserver: key is not provided")
            case ["lease", "list"]:
                return "found 1 leases\n0000000000000007\n"
            case ["lease", "timetolive", lease]:
                return f"lease {lease} granted with TTL(60s), remaining(1s)\n"
            case ["member", "list"]:
                return self._situation.ask_etcd(name, "members")
            case ["get", "requorum/probe"]:
                return self._situation.ask_etcd(name, "probe")
            case ["get", *_]:
                return self._situation.list_keys(name, " ".join(words))
            case ["snapshot", "save", path]:
                self._saved[path] = self._situation.member(name).data.snapshot(name)
                return ""
        return self._cluster.reject(words)

    def _run_script(self, name: str, script: str, arguments: list[str]) -> bytes:
        member = self._situation.member(name)
        disk = {} if self._situation.is_data_in_container else member.files(name, DATA_DIR)
        if script in (programs.LIST_MISSING, 'mkdir -p "$1"'):
            return b""
        if script == '! test "$@" || echo yes' and arguments[0] == "-f":
            return b"yes\n" if arguments[1] in disk else b""
        if script.startswith('exec "$(command -v bash'):
            return self._run_script(name, arguments[0], [])
        if blocks := re.findall(r"(?m)^dd if=(\S+) skip=(\d+) count=(\d+) ", script):
            parts = [disk.get(path, b"")[int(at) :][: int(count)] for path, at, count in blocks]
            return b"".join(base64.b64encode(part) + b"\n" for part in parts)
        if script.startswith("#: read the database's list of buckets"):  # The other pages are then read one by one.
            return b"0 " + base64.b64encode(disk.get(script.split()[-2], b"")[:8192]) + b"\n"
        if script.startswith("#: look for v2 data"):
            return b"0\n0\n"
        if script == "date +%s":
            return f"{time.time():.0f}\n".encode()
        if script == load_script("etcdctl.sh") and arguments[0] == "etcdctl":
            return self._run_etcdctl(arguments[1:], name).encode()
        if script == load_script("etcdctl.sh") and arguments[2] == load_script("login.sh"):
            return b"etcdctl /usr/bin/etcdctl\ncert \n"
        if '--endpoints="http://$1:1"' in script:  # The name resolves.
            return b"Error while dialing: dial tcp 192.0.2.1:1: connect: connection refused\n"
        if script == load_script("describe.sh"):
            directories = f"member={arguments[0]}/member\nwal={arguments[0]}/member/wal\n"
            return f"{directories}room={ROOM}\nwork_room={ROOM}\nversion={VERSION}\netcdutl=yes\n".encode()
        if script == load_script("metrics.sh"):
            return self._cluster.read_metrics(name).encode()
        if script == load_script("nearby.sh"):
            return search(disk, script, *arguments).encode() if member.renamed else b""
        if script == load_script("send.sh"):
            if member.is_unreadable:
                raise ScriptError(f"dd: error reading '{DATA_DIR}/member/snap/db': Input/output error")
            return _send(disk | self._saved, dict(zip(arguments[3::2], arguments[4::2], strict=True)))
        return self._cluster.reject(f"{name}: {script[:300]!r} {arguments}")


def _send(disk: dict[str, bytes], directories: dict[str, str]) -> bytes:
    """Return the output of send.sh. Each file is smaller than a block."""
    output = b""
    for label, directory in directories.items():
        for path, content in disk.items():
            if os.path.dirname(path) == directory:
                output += f"file {label}/{os.path.basename(path)} {len(content)}\n".encode()
                if not content:
                    continue
                output += f"block 0 {len(content)} {hashlib.sha256(content).hexdigest()}\n".encode() + content
    return output + b"end\n"


class FakeProcess:
    """A kubectl that runs one command."""

    def __init__(self, run: Any) -> None:
        self._run = run
        self.returncode = 0

    def __enter__(self) -> FakeProcess:
        return self

    def __exit__(self, *error: object) -> None:
        pass

    def kill(self) -> None:
        pass

    def communicate(self, stdin: bytes, timeout: float) -> tuple[bytes, bytes]:
        try:
            return self._run().encode(), b""
        except EtcdctlError as error:
            self.returncode = 1
            return b"", f"{error}command terminated with exit code 1\n".encode()
        except ScriptError as error:
            self.returncode = 1
            return b"", f"{error}\n".encode()


class FakeFrame:
    """A kubectl that runs frame.sh, which runs one script after another."""

    def __init__(self, run: Any, marker: str, errors: IO[bytes]) -> None:
        requests, stdin = os.pipe()
        stdout, answers = os.pipe()
        self.stdin = os.fdopen(stdin, "wb")
        self.stdout = os.fdopen(stdout, "rb")
        self._thread = threading.Thread(target=self._serve, args=(run, marker, requests, answers, errors), daemon=True)
        self._thread.start()

    def kill(self) -> None:
        pass

    def wait(self) -> None:
        self._thread.join(5)

    def _serve(self, run: Any, marker: str, requests: int, answers: int, errors: IO[bytes]) -> None:
        with suppress(BrokenPipeError), os.fdopen(requests, "rb") as stdin, os.fdopen(answers, "wb", 0) as stdout:
            for line in stdin:
                if not line.startswith(marker.encode()):
                    continue
                _, _, _, script, *arguments = shlex.split(line.decode().replace("'\"$newline\"'", "\n"))
                stdout.write(f"{marker}\n".encode())
                code = 0
                try:
                    stdout.write(run(script, arguments))
                except (ScriptError, EtcdctlError) as error:
                    errors.write(f"{error}\n".encode())
                    code = 1
                errors.write(f"{marker}\n".encode())
                stdout.write(f"\n{marker} {code}\n".encode())
