"""Fake hosts. They take the place of `Remote`, and print what Requorum's commands would print on a real host."""

import hashlib
import json
import re
import shlex
import time
from datetime import UTC, datetime
from types import SimpleNamespace
from typing import Any

from requorum.hosts.facts.machine.nearby_data import NEARBY
from requorum.hosts.facts.marker import UNFORCE_REPAIR, Marker
from requorum.hosts.facts.state import ending, last_start, service_log
from requorum.hosts.plugin import early_changes
from requorum.hosts.recovery.roles import Role
from requorum.hosts.recovery.run import Run
from requorum.hosts.runtimes.registry import RUNTIMES, runtime_of
from requorum.remote import Output, RemoteError, UnreachableError
from requorum.remote.etcd_login import EtcdLogin
from requorum.remote.result import Result
from requorum.remote.testinfra import READ_TAG
from requorum.run.verdict import Verdict
from tests.unit.safeguards.launchers import LAUNCHERS, PID, Launcher, encode
from tests.unit.safeguards.outcome import FakeCluster, Plan
from tests.unit.safeguards.situation import NAMES, ROOM, VERSION, EtcdctlError, State, address_of, search

FREE_BYTES = 70 << 30
SILENT_FACTS = ("lock", "certificates", "ca", "issuing", "kubernetes", "flannel")
"""The hosts are not locked, and have neither certificates nor clients of etcd."""


class FakeHosts(FakeCluster):
    def __init__(self, runtime: str, *arguments: Any) -> None:
        super().__init__(*arguments)
        self.runtime = runtime

    def connect(self) -> dict[str, Any]:
        dialler = SimpleNamespace(silence=None, is_provisional=False, hand_over_to_survey=lambda: None)
        self.monkeypatch.setattr("requorum.hosts.recovery.run.Dialler", lambda host, silence: dialler)
        self.monkeypatch.setattr("requorum.remote.early_login.begin", lambda hosts, seconds: None)
        self.monkeypatch.setattr("requorum.hosts.recovery.run.Remote", lambda host, **options: FakeRemote(self, host))
        self.monkeypatch.setattr("requorum.hosts.procedures.inspection.SETTLE_SECONDS", 0)
        return {"etcd": {"hosts": {name: {"address": address_of(name)} for name in self.situation.names}}}

    def read_early_plan(self, run: Run) -> Plan | None:
        for facts in run.reached.values():
            assert type(runtime_of(facts)) is type(RUNTIMES[self.runtime]()), "the fake shows another runtime"
        return Plan(saves_open_files=True) if early_changes.find_sources(run) else None

    def read_plan(self, run: Run) -> Plan:
        diagnosis = run.current_diagnosis
        kept = set()
        if diagnosis.snapshot:
            revision = diagnosis.snapshot.revision
        else:
            kept = {diagnosis.survivor, *diagnosis.members, *diagnosis.to_start} - {""}
            revision = max(self.situation.member(name).data.revision() for name in kept)
        return Plan(
            revision=revision,
            rebuilds=diagnosis.verdict in (Verdict.LOST, Verdict.RESTORE),
            starts=tuple(sorted(diagnosis.to_start)),
            replaces=diagnosis.joiners,
            members=frozenset(run.hosts(Role.FINAL_MEMBERS)),
            keeps=frozenset(kept),
            keeps_v2=diagnosis.snapshot is None,
            removes_force_flag=any(repair.name == UNFORCE_REPAIR for repair in diagnosis.repairs),
            index=self.find_index(kept),
        )


class CommandError(Exception):
    """A command exits with 1 and this message."""


class FakeRemote:
    """One host. A command is recognized by its heading or its own last lines, and any other fails the test."""

    def __init__(self, cluster: FakeHosts, host: Any) -> None:
        self.host = host
        self.name = host.name
        self.variables: dict[str, str] = {}
        self.etcd_login = EtcdLogin()
        self.etcd_seconds = 0
        self.is_far = False
        self._cluster = cluster
        self._situation = cluster.situation
        self._member = cluster.situation.member(host.name)
        self._launcher: Launcher = LAUNCHERS[cluster.runtime](host.name, cluster.situation)
        self._disk = {}
        if not cluster.situation.is_data_in_container:
            self._disk = self._member.files(host.name, self._launcher.host_dir)

    def batch(self, commands: dict[str, str], **options: Any) -> dict[str, Output]:
        self._require_reachable()
        outputs = {}
        for fact, command in commands.items():
            stdout, stderr = self._read_api() if fact == "api" else (self._read_fact(fact, command), "")
            outputs[fact] = Output(0, stdout, stderr, stdout_bytes=stdout.encode(), command=command)
        return outputs

    def run(self, script: str, *, change: bool = False, **options: Any) -> Result:
        assert not change, "a host was changed before the confirmation"
        self._require_reachable()
        try:
            stdout = self._answer(script.removesuffix(READ_TAG))
        except (CommandError, EtcdctlError) as error:
            return Result(script, 1, "", str(error), 1, stderr_bytes=str(error).encode())
        return Result(script, 0, stdout, "", 1, stdout_bytes=stdout.encode())

    def stream(self, script: str, open_sink: Any, **options: Any) -> None:
        open_sink().write(self._send(script))

    def fetch(self, script: str, to: Any, **options: Any) -> str:
        to.write_bytes(content := self._send(script))
        return hashlib.sha256(content).hexdigest()

    def _require_reachable(self) -> None:
        if self._member.state is State.UNREACHABLE:
            raise UnreachableError(self.name, expected="an SSH server", found="No route to host", advice="")

    def _reject(self, script: str) -> Any:
        self._cluster.reject(f"{self.name}: {script[:60]!r} ... {script[-300:]!r}")

    # The facts of a survey

    def _read_fact(self, fact: str, command: str) -> str:
        if fact in SILENT_FACTS:
            return ""
        if fact in ("discovery", "conf"):
            return self._answer(command)
        readers = {
            "unit": self._read_unit,
            "process": self._read_process,
            "machine": self._read_machine,
            "mark": self._read_markers,
            "members": lambda: [self._ask_etcd("members")],
            "v2": lambda: ["there=yes", "knows=backup", "knows=cluster-health"],
        }
        return _join(readers[fact]()) if fact in readers else self._reject(f"{fact}: {command}")

    def _discover(self) -> list[str]:
        launcher = self._launcher
        lines = [f"runtime={launcher.runtime}", f"hostname={self.name}", f"machine=machine-of-{self.name}"]
        if self._list("/var/lib/etcd/member"):
            lines.append("data=/var/lib/etcd/member")
        lines.append(launcher.print_file("/etc/etcd/etcd.conf"))
        if self._member.is_running:
            lines.append(f"process={PID} {launcher.cgroup}")
        return [*lines, *launcher.discover(), "end=yes"]

    def _read_unit(self) -> list[str]:
        lines = self._launcher.describe_state()
        if image := self.variables.get("etcd_image"):
            lines += [f"Image={image}", f"Container={self.variables.get('etcd_container', '')}"]
        if path := self.variables.get("etcd_forced_in"):
            lines.append(f"Forces={path}")
        return lines

    def _read_process(self) -> list[str]:
        launcher = self._launcher
        if not self._member.is_running:
            return []
        argv = "".join(f"{word}\0" for word in launcher.argv)
        environment = "".join(f"{name}={value}\0" for name, value in {"LANG": "C", **launcher.environment}.items())
        line = f"{PID} 1150869 {encode(argv)} {encode(environment)} {launcher.cgroup}"
        if not self._list(f"{self.variables['etcd_data_dir']}/member"):
            suffix = "(deleted)" if self._member.is_deleted else "(not seen from the host)"
            paths = enumerate(self._member.data.files(self.name), 7)
            line += " " + "".join(f"{number} {launcher.data_dir}/member/{path} {suffix}//" for number, path in paths)
        return [line]

    def _read_machine(self) -> list[str]:
        data = self.variables["etcd_data_dir"].rstrip("/")
        wal = self.variables["etcd_wal_dir"]
        values = {
            "uid": 0,
            "hostname": self.name,
            "machine": f"machine-of-{self.name}",
            "boot": f"boot-of-{self.name}",
            "clock": time.time(),
            "addresses": f"127.0.0.1 {address_of(self.name)}",
            **dict.fromkeys(("etcd", "etcdctl", "etcdutl"), VERSION),
            **dict.fromkeys(("data_free", "backup_free"), FREE_BYTES),
            **dict.fromkeys(("ports", "unwritable", "unmounted", "data_foreign"), ""),
            "data_used": sum(map(len, self._disk.values())),
            "data_there": "yes" if data == self._launcher.host_dir else "",
            "data_entries": "".join(f"{entry}/" for entry in self._list(data)),
            "data_wal": len(self._list(wal)),
            "data_error": f"ls: reading directory '{data}/': Input/output error" if self._member.is_unreadable else "",
            "database": "yes" if "db" in self._list(f"{data}/member/snap") else "",
            "data_usable": "yes",
        }
        if self._member.renamed:  # Otherwise there is nothing to find.
            functions = NEARBY.replace(" /var/lib/etcd ", ' "$ROOT"/var/lib/etcd ') + "is_open_in_etcd() { false; }\n"
            values["near_by"] = search(self._disk, f'{functions}near_by "$@"', data, wal, "/backup")
        return [f"{name}={value}" for name, value in values.items()]

    def _read_markers(self) -> list[str]:
        marker = Marker("20260301T020000Z", "prod", NAMES[0], "ada@desk", "20260301T020000Z")
        unfinished = marker.text() if self._situation.is_unfinished else ""
        forced = marker.text() if self._situation.was_forced else ""
        return [unfinished, "--- forced ---", forced, "--- restored ---"]

    def _read_api(self) -> tuple[str, str]:
        if not self._member.is_running:
            return "", "etcd is not running\n"
        if self._member.looks_hung:
            return "", "context deadline exceeded\n"
        lines = [f"status={self._ask_etcd('status')}"]
        if self._member.state is State.LEADERLESS:
            return _join(lines), "the member has no leader\n"
        try:
            lines.append(f"list={self._ask_etcd('members')}")
            self._ask_etcd("probe")
        except EtcdctlError as error:
            return _join(lines), str(error)
        return _join([*lines, "linear=yes"]), ""

    # Single commands

    def _answer(self, script: str) -> str:
        heading = script.partition("\n")[0]
        last = script.strip().rpartition("\n")[2]
        if heading == "#: discover how etcd is deployed":
            return _join(self._discover())
        if heading == "#: read etcd's settings":
            return _join(self._read_settings(script))
        if blocks := re.findall(r"(?m)^dd if=(\S+) skip=(\d+) count=(\d+) .* \| base64 -w0; echo$", script):
            return _join(encode(self._read(path)[int(at) :][: int(count)]) for path, at, count in blocks)
        if heading == "#: read the database's list of buckets":  # The other pages are then read one by one.
            return f"0 {encode(self._read(shlex.split(last)[1])[:8192])}\n"
        if "[.]snap$" in script:
            directories = (shlex.split(heading)[1], shlex.split(last)[3])
            return _join(name for directory in directories for name in self._list(directory))
        if match := re.fullmatch(r"ls (\S+)/ 2>/dev/null \| grep -Ex '(.*)' \|\| true", last):
            return _join(name for name in self._list(match[1]) if re.fullmatch(match[2], name))
        if script.startswith("ls /") and heading == last:
            return _join(self._list(last.split()[1]))
        if heading == "#: list the WAL segments":
            wal = self.variables["etcd_wal_dir"]
            return _join(f"1772330400.0 {path}" for path in self._disk if path.startswith(f"{wal}/"))
        if script == service_log.CRASH_COMMAND:
            now = datetime.now(UTC).strftime("%Y-%m-%dT%H:%M:%S%z")
            return _join(["0", *([f"{now} {self._member.last_words}"] if self._member.state is State.FAILING else [])])
        if script == service_log.CONTACT_COMMAND:
            return _join(self._member.log)
        if script in (service_log.ERRORS_COMMAND, ending.COMMAND) or script.startswith(last_start.TITLE):
            return ""  # The log says nothing else.
        if heading == "#: list the running etcd processes":
            return _join([*self._read_process(), "--- and ---", "094B 094C" if self._member.is_running else ""])
        if heading == "#: detect what runs etcd and how it is started" and "#: list the running etcd" in script:
            return _join([*self._read_unit(), "--- and ---"]) + self._answer("#: list the running etcd processes")
        if script == "date +%s.%N":
            return f"{time.time()}\n"
        if heading == "#: look for Patroni's data":
            return "no\n"
        if heading == "#: look for v2 data":
            return "0\n0\n"
        if heading == "#: search the database for keys of Kubernetes":
            raise CommandError  # grep finds none.
        if heading == "#: search for snapshots":
            return ""
        if "stat -f -c '%a %S %c %d'" in script and heading.startswith("for place in "):
            return _join(f"{ROOM} {path}" for path in shlex.split(heading.removesuffix("; do"))[3:])
        if heading.startswith("#: try what a recovery needs"):
            return ""  # It prints only what fails.
        if heading == "#: read etcd's metrics":
            return self._cluster.read_metrics(self.name)
        if heading == "#: time a commit":
            return self._cluster.time_commit(self.name)
        if heading == "#: read the leases":
            return "lease 0000000000000007 granted with TTL(60s), remaining(1s)\n"
        if heading == "#: search the volumes for etcd's data":
            return ""  # It is asked only if the data is in the container, and the volumes are then empty.
        if heading == "#: find etcdctl":
            return "/usr/bin/etcdctl\n"
        if heading == "#: observe whether etcd makes progress" and self._member.looks_hung:
            return "answer=SILENT\n" + "sample=1 0 0 1 0\n" * 7
        if heading in ("#: observe whether etcd makes progress", "#: ask the running etcd"):
            return ""  # Nothing is wrong with the process.
        if re.fullmatch(r"systemctl is-enabled \S+|test -d /run/systemd/system/", script):
            return ""
        if match := re.fullmatch(r"test -f (\S+)", script):
            self._read(match[1])
            return ""
        for answer in (self._answer_about_network, self._answer_with_etcdctl):
            if (output := answer(script, heading, last)) is not None:
                return output
        return self._reject(script)

    def _answer_about_network(self, script: str, heading: str, last: str) -> str | None:
        def is_listening(url: str) -> bool:
            return self._situation.member(re.search(r"etcd-\d", url)[0]).is_running

        if heading == "#: resolve host names":
            names = re.search(r"for name in (.*); do\n  addresses_for", script)[1].split()
            return _join(f"{name} {address_of(name.removesuffix('.peers'))}" for name in names)
        if heading == "#: probe the peer URLs":
            probes = re.findall(r'(?m)^echo "(\d+) (.*)" &$', script)
            return _join(f"{number} {'ANSWERED' if is_listening(probe) else 'REFUSED'}" for number, probe in probes)
        if last == "wait" and "dial()" in script:
            return _join(filter(is_listening, re.findall(r"(?m)^\{ dial .* && echo (\S+); \} &$", script)))
        if addresses := re.findall(r"/dev/tcp/.* then echo (\S+) open", script):
            return _join(f"{address} {'open' if is_listening(address) else 'refused'}" for address in addresses)
        return None

    def _answer_with_etcdctl(self, script: str, heading: str, last: str) -> str | None:
        if heading == "#: member status":
            return self._read_api()[0]
        if last == "ctl endpoint status -w json":
            return self._ask_etcd("status")
        if last == "ctl member list -w json":
            return self._ask_etcd("members")
        if heading == "#: whether the member has quorum":
            return self._ask_etcd("members")
        if heading == "#: whether authentication is enabled":
            return "yes\n" if self._situation.requires_login else "no\n"
        if heading == "#: read the first keys":
            return self._situation.list_keys(self.name, last)
        if last.startswith("next_page && get "):
            return self._situation.list_keys(self.name, last)
        if last == "ctl get --consistency=l requorum/probe -w json":
            return self._ask_etcd("probe")
        if "said=$(ctl endpoint hashkv" in script:
            return self._ask_etcd("hash")
        if last.startswith("pages "):
            page = self._ask_etcd("keys").partition("},")[2]
            return _join([hashlib.sha256(page.encode()).hexdigest() if last.endswith("cksum") else page])
        return None

    def _ask_etcd(self, topic: str) -> str:
        return self._situation.ask_etcd(self.name, topic)

    # Settings and scripts

    def _read_settings(self, script: str) -> list[str]:
        paths, questions = re.search(r'(?s)\nfor path in (.*?); do print_file "\$path"; done\n(.*)', script).groups()
        lines = list(map(self._launcher.print_file, shlex.split(paths)))
        for call in re.findall(
            r"(?m)^(?:(?:ask_\w+|show_\w+)(?: .*)?|answer (?:'.*?'|\w+)|! test .*)(?=$| )", questions
        ):
            words = shlex.split(call)
            if words[0] == "show_text":
                lines += [self._launcher.print_file(words[1])] if words[1] in self._launcher.files else []
                continue
            answers = self._launcher.answer(words)
            answers = self._answer_question(words) if answers is None else answers
            lines += [f"answer={encode(text)} {topic}" for topic, text in answers.items()]
        return lines

    def _answer_question(self, words: list[str]) -> dict[str, str]:
        launcher = self._launcher
        match words:
            case ["answer", "traces" | "note" as topic]:
                return {topic: ""}
            case ["ask_docker_containers"]:  # Discovery has already listed the only one.
                return {}
            case ["ask_podman"] | ["ask_parents", _] | ["show_unit", _] | ["show_log", *_] | ["show_modified", _]:
                return {}
            case ["ask_script", path]:
                return {f"script {path}": launcher.files.get(path, "")}
            case ["ask_matches" | "ask_contents", path] if path in launcher.files:
                return {f"matches {path}": path, f"content {path}": launcher.files[path]}
            case ["ask_matches", pattern]:
                return {f"matches {pattern}": ""}
            case ["ask_file", path]:
                return {"text": launcher.files.get(path, "")}
            case ["ask_container", "docker", "etcd"]:
                return {"container": encode(json.dumps(launcher.container)) if launcher.container else ""}
            case ["ask_container_file", "docker", _, path]:
                return {"text": launcher.image_files.get(path, "")}
            case ["!", "test", "-f", path, "||", "answer", number, "yes"]:
                return {number: "yes"} if path in self._disk else {}
            case ["show_path", path]:
                is_program = path == "/usr/bin/etcd"
                shown = {
                    "exists": is_program or self._list(path) or path == launcher.host_dir,
                    "executable": is_program,
                }
                return {f"owner {path}": "root", **{f"{aspect} {path}": "yes" for aspect in shown if shown[aspect]}}
            case ["show_process", _, _]:  # No guard has copied a process.
                return {}
            case ["show_process", pid]:
                return {
                    f"arguments {pid}": "".join(f"{word}\1" for word in launcher.argv),
                    f"environment {pid}": "",
                    f"directory {pid}": "/",
                    f"program {pid}": "/usr/bin/etcd",
                    f"user {pid}": "root",
                    **({} if launcher.container else {f"on-host {pid}": "yes"}),
                }
        return self._reject(shlex.join(words))

    # The disk

    def _list(self, directory: str) -> list[str]:
        below = [path.removeprefix(f"{directory}/") for path in self._disk if path.startswith(f"{directory}/")]
        return [] if self._member.is_unreadable else sorted({path.partition("/")[0] for path in below})

    def _read(self, path: str) -> bytes:
        if self._member.is_unreadable or path not in self._disk:
            reason = "Input/output error" if self._member.is_unreadable else "No such file or directory"
            raise CommandError(f"{path}: {reason}")
        return self._disk[path]

    def _send(self, script: str) -> bytes:
        try:
            if match := re.search(r"(?m)^cd (\S+) \|\| exit 1\nprint_wal_segments ", script):
                segments = {name: self._read(f"{match[1]}/{name}") for name in self._list(match[1])}
                return _as_sent(
                    b"".join(f"{name} {len(wal)} 0 {len(wal)} -\n".encode() + wal for name, wal in segments.items())
                )
            if match := re.search(r'"Fetch the database" .* send < (\S+)', script):
                return _as_sent(self._read(match[1]))
            if re.search(r'"Fetch the database" .* snapshot$', script):
                return _as_sent(self._member.data.snapshot(self.name))
        except CommandError as error:
            raise RemoteError(self.name, expected="exit code 0", found=str(error), advice="") from None
        return self._reject(script)


def _as_sent(content: bytes) -> bytes:
    """Return what the shell function `send` makes of a small input."""
    return b"p" + content


def _join(lines: Any) -> str:
    return "".join(f"{line}\n" for line in lines)
