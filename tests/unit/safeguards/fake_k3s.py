"""The servers of k3s in a situation. Requorum's shell scripts run on this machine, in one directory for each server.

Shell functions take the place of systemctl, curl, ip and journalctl. The plan is the work that Requorum has chosen, and
its first stage must also keep the invariants of the printed commands.
"""

import base64
import hashlib
import json
import re
import shlex
import subprocess
import time
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from pathlib import Path
from types import SimpleNamespace

import yaml

from requorum.remote import RemoteError, UnreachableError
from tests.unit.safeguards.outcome import FakeCluster, Plan
from tests.unit.safeguards.situation import NAMES, EtcdctlError, State, address_of, wipe_unless_ready

TOKEN = "K10" + "a" * 64 + "::server:the-secret-password"

_FUNCTIONS = r"""
systemctl() { case $* in *FragmentPath*) echo "FragmentPath=$ROOT/k3s.service";; *MainPID*) cat "$ROOT/state";; esac; }
ip() { echo "2: eth0 inet $NAME.peers/24"; }
journalctl() { cat "$ROOT/log"; }
timeout() { if [[ $2 == journalctl ]]; then tac "$ROOT/contact"; else command timeout "$@"; fi; }
# The servers are in /tmp, but stand for servers with a disk.
df() { if [[ $1 == -PT ]]; then printf "heading\nsda ext4 1 1 1 1%% $ROOT\n"; else command df "$@"; fi; }
find() { if [[ $1 == /proc/* ]]; then cat "$ROOT/open"; else command find "$@"; fi; }
curl() {
    local topic=${*: -1}
    topic=${topic##*/}
    [[ $* =~ \"revision\":\"([0-9]+) ]] && topic=keys-${BASH_REMATCH[1]}
    cat "$ROOT/answers/$topic" || return 28
}
"""


class SharedServers:
    """Servers whose files no test changes. Equal ones have one directory, in which each script runs only once."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._roots: dict[object, Path] = {}
        self._results: dict[str, subprocess.CompletedProcess] = {}

    def provide(self, name: str, list_files: Callable[[Path], dict[str, bytes]]) -> Path:
        """Return the directory of a server. `list_files` returns the files that it has in a given directory."""
        contents = (name, frozenset(list_files(self._directory).items()))
        if contents not in self._roots:
            root = self._directory / str(len(self._roots)) / name
            _write_files(list_files(root))
            self._roots[contents] = root
        return self._roots[contents]

    def run(self, script: str) -> subprocess.CompletedProcess:
        """Return the result of a script that names its server's directory. Only the server's clock moves on."""
        if script not in self._results:
            self._results[script] = _run_in_bash(script)
        done = self._results[script]
        stdout = re.sub(rb"(?m)^clock=\d+$", b"clock=%d" % time.time(), done.stdout)
        return subprocess.CompletedProcess(done.args, done.returncode, stdout, done.stderr)


def _write_files(files: dict[str, bytes]) -> None:
    for path, content in files.items():
        Path(path).parent.mkdir(parents=True, exist_ok=True)
        Path(path).write_bytes(content)


def _run_in_bash(script: str) -> subprocess.CompletedProcess:
    return subprocess.run(["bash", "-c", script], capture_output=True, check=False)


class FakeServer:
    """Takes the place of `Remote`."""

    def __init__(self, cluster: FakeK3s, host) -> None:
        self.host = host
        self.name = host.name
        self._cluster = cluster
        self._member = cluster.situation.member(host.name)

    def _run(self, script):
        if self._member.state is State.UNREACHABLE:
            raise UnreachableError(self.name, expected="a connection", found="no route to host", advice="Check it.")
        if "dial " in script:  # No machine that is off has an open port.
            return subprocess.CompletedProcess(script, 0, b"", b"")
        if script.startswith("#: read etcd's metrics"):
            return subprocess.CompletedProcess(script, 0, self._cluster.read_metrics(self.name).encode(), b"")
        if script.startswith("#: time a commit"):
            return subprocess.CompletedProcess(script, 0, self._cluster.time_commit(self.name).encode(), b"")
        if self._member.is_unreadable and script.startswith("#: send member"):
            return subprocess.CompletedProcess(script, 2, b"", b"tar: snap/db: Input/output error")
        prelude = f"ROOT={shlex.quote(str(self._cluster.root(self.name)))} NAME={self.name}\n{_FUNCTIONS}"
        shared = self._cluster.shared
        return shared.run(prelude + script) if shared else _run_in_bash(prelude + script)

    def run(self, script, **options):
        assert not options.get("change")
        done = self._run(script)
        return SimpleNamespace(exit=done.returncode, stdout=done.stdout.decode(), stderr=done.stderr.decode())

    def fetch(self, script, to, **options):
        done = self._run(script)
        if done.returncode:
            raise RemoteError(self.name, expected="exit code 0", found=done.stderr.decode(), advice="Check it.")
        to.write_bytes(done.stdout)

    def close(self):
        pass


class FakeK3s(FakeCluster):
    shared: SharedServers | None = None
    """Without it, the servers are in the test's own directory, and the test may change their files."""

    def __init__(self, situation, directory, monkeypatch) -> None:
        super().__init__(situation, directory, monkeypatch)
        self.run = None
        self._roots = {name: self._provide_server(name) for name in situation.names}

    def root(self, name: str) -> Path:
        return self._roots[name]

    def connect(self):
        self.monkeypatch.setattr("requorum.k3s.run.Remote", lambda host, **options: FakeServer(self, host))
        self.monkeypatch.setattr("requorum.remote.ssh_commands.resolve", lambda host: SimpleNamespace(user="root"))
        self.monkeypatch.setattr("requorum.offline.salvage.inputs._SETTLE_SECONDS", 0)
        hosts = {name: {"address": address_of(name)} for name in self.situation.names}
        return {"etcd": {"runtime": "k3s", "hosts": hosts}}

    def conclude(self, cluster, result):
        """A recovery that is refused with commands counts as a plan, because the operator will paste them."""
        self.run = cluster.run
        problems = self.run.current_diagnosis.problems
        if self.run.stage:
            result.plan = self.read_plan(self.run)
            self.verify_stated_loss(self.run, result.plan)
        elif any("saved-open-files" in problem.remedy for problem in problems):
            result.plan = Plan(saves_open_files=True)
        else:
            result.add(problems)

    def read_plan(self, run):
        work = run.work
        for name in work.lost:
            if work.salvage and work.snapshot_sha256:  # This stage only bumps the given snapshot, and plans again.
                assert re.search(rf"--restore \S+ .*--lost {name}", run.stage.text)
            else:
                assert f"On {name}, as root:\n  systemctl disable " in run.stage.text
        return replace(self._read_work(run), members=frozenset((*work.kept, *work.rejoins, *work.renewals)))

    def _read_work(self, run):
        work = run.work
        text = run.stage.text
        assert "the-secret-password" not in text
        for removed in re.findall(r"\brm ([^;&\n]*)", text):
            assert re.fullmatch(r"(\S+(-requorum-\S+\.yaml|/requorum-reset\.(service|sh)) ?)+", removed), text
        for block in run.stage.blocks:
            assert "  mv " not in block or 0 < block.index("  tar ") < block.index("  mv "), block
        if work.salvage:
            return Plan(work.salvage.revision, rebuilds=True, index=self.find_index())
        if work.snapshot:
            assert "--cluster-reset-restore-path" in text
            return Plan(self.situation.restore.revision(), rebuilds=True, index=self.find_index())
        if work.renewals:
            return Plan(
                max(self.situation.member(name).data.revision() for name in work.renewals), index=self.find_index()
            )
        for name in set(work.kept) - set(work.enlarged):
            assert not re.search(rf"On {name}, as root:(\n  .*)*\n  (systemctl stop|mv) ", text), text
        revision = max(self.situation.member(name).data.revision() for name in work.kept)
        return Plan(
            revision,
            starts=work.starts,
            replaces=work.rejoins,
            keeps=frozenset(work.kept),
            index=self.find_index(work.kept),
        )

    def _provide_server(self, name: str) -> Path:
        if self.shared:
            return self.shared.provide(name, partial(self._list_files, name))
        root = self.directory / name
        _write_files(self._list_files(name, root))
        return root

    def _list_files(self, name: str, root: Path) -> dict[str, bytes]:
        situation = self.situation
        member = situation.member(name)
        server = root / "data/server"
        config = {"data-dir": str(root / "data"), "token": TOKEN}
        config |= {"cluster-init": True} if name == NAMES[0] else {"server": f"https://{NAMES[0]}.peers:6443"}
        config["etcd-arg"] = [f"{key}={value}" for key, value in situation.settings.items()]
        start = f"{root}/k3s \\\n\tserver \\\n\t'--config' '{root}/config.yaml'"
        files = member.files(name, f"{server}/db/etcd")
        texts = {
            "k3s.service": f"[Service]\nExecStart={root}/start.sh\n"
            if situation.has_wiping_script
            else f"[Service]\nExecStart={start}\n",
            "start.sh": wipe_unless_ready(f"{server}/db/etcd"),
            "config.yaml": yaml.safe_dump(config),
            "data/server/token": TOKEN,
            "state": f"ActiveState={self._unit_state(member)}\nMainPID=0\n",
            "log": f"2100-01-01T00:00:00+0000 {name} k3s[1]: {member.last_words}\n"
            if member.state is State.FAILING
            else "",
            "contact": "".join(f"{line}\n" for line in member.log),
            "open": f"open=/proc/1/fd/9 {server}/db/etcd/member/snap/db (deleted)\n" if member.is_deleted else "",
        }
        if member.is_running:
            texts |= {f"answers/{topic}": text for topic, text in self._answer(name).items()}
        files |= {str(root / path): text.encode() for path, text in texts.items()}
        if situation.backup:
            files[f"{server}/db/snapshots/etcd-snapshot-{name}"] = situation.backup.snapshot()
        return files

    @staticmethod
    def _unit_state(member) -> str:
        return {State.STOPPED: "inactive", State.FAILING: "activating"}.get(member.state, "active")

    def _list_revisions(self) -> set[int]:
        serving = [name for name in self.situation.names if self.situation.member(name).state is State.SERVING]
        return {
            json.loads(self.situation.ask_etcd(name, "status"))[0]["Status"]["header"]["revision"] for name in serving
        }

    def _answer(self, name: str) -> dict[str, str]:
        """Return what the JSON gateway answers, by the last part of its path. Any other request times out."""
        situation = self.situation
        member = situation.member(name)
        answers = {"status": json.dumps(json.loads(situation.ask_etcd(name, "status"))[0]["Status"])}
        if member.state is not State.SERVING:
            return answers
        if not member.data.is_learner(name):
            answers["snapshot"] = _stream_snapshot(member.data.snapshot(name))
        questions = {
            "list": partial(situation.ask_etcd, name, "members"),
            "range": partial(situation.ask_etcd, name, "probe"),
        }
        for revision in self._list_revisions():
            questions[f"keys-{revision}"] = partial(situation.list_keys, name, f"--rev={revision}")
        for topic, ask in questions.items():
            try:
                answers[topic] = re.sub(r'("mod_revision":)(\d+)', r'\1"\2"', ask())
            except KeyError:  # A store that was never written to has no list of keys.
                answers[topic] = '{"header": {}}'
            except EtcdctlError as error:
                answers[topic] = json.dumps({"error": error.args[0], "code": 3})
        return answers


def _stream_snapshot(snapshot: bytes) -> str:
    assert hashlib.sha256(snapshot[:-32]).digest() == snapshot[-32:]
    parts = [snapshot[:1000], snapshot[1000:]]
    return "\n".join(json.dumps({"result": {"blob": base64.b64encode(part).decode()}}) for part in parts)
