"""Three servers of the fake k3s, their faults, and an operator who pastes what Requorum prints."""

import base64
import os
import re
import shlex
import subprocess
import sys
from dataclasses import dataclass, field
from pathlib import Path

from lab import Lab, k3s
from lab.client import KeyValue
from lab.parallel import in_parallel
from lab.spec import ALL_PROGRAMS, Host
from lab.writer import Write, missing
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers import runbook_runs as runs

DATA = f"{k3s.HOME}/db/etcd"
NEEDS_DECISION = 6
MOST_STAGES = 12

Output = subprocess.CompletedProcess[str]


def _encode(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


@dataclass
class Cluster:
    """A lab with the fake k3s, and the writes that it has acknowledged."""

    lab: Lab
    writes: list[Write] = field(default_factory=list)

    @classmethod
    def healthy(cls, labs: Labs) -> Cluster:
        lab = labs(whole=False, release=k3s.RELEASE, packages=k3s.PACKAGES, etcd="")

        def install() -> list[Write]:
            k3s.install(lab)
            return cls(lab).write("etcd-0", 20)

        writes = runs.state(lab, "k3s", install)
        k3s.wait_ready(lab)
        return cls(lab, writes)

    def write(self, host: str, count: int = 3) -> list[Write]:
        for _ in range(count):
            key = f"/registry/configmaps/default/rehearsal-{len(self.writes)}"
            value = f"value {os.urandom(8).hex()}"
            answer = k3s.post(self.lab, host, "kv/put", {"key": _encode(key), "value": _encode(value)})
            self.writes.append(Write(key, value, int(answer["header"]["revision"]), host))
        return self.writes

    def read(self, host: str | Host) -> dict[bytes, KeyValue]:
        everything = {"key": _encode("\0"), "range_end": _encode("\0")}
        keys = {}
        for pair in k3s.post(self.lab, host, "kv/range", everything)["kvs"]:
            numbers = (int(pair[name]) for name in ("create_revision", "mod_revision", "version"))
            keys[base64.b64decode(pair["key"])] = KeyValue(base64.b64decode(pair.get("value", "")), *numbers)
        return keys

    def revision(self, host: str) -> int:
        return int(k3s.post(self.lab, host, "maintenance/status")["header"]["revision"])

    def member_ids(self, host: str = "etcd-0") -> dict[str, str]:
        """Return the IDs of the voting members, by the short name of their host."""
        members = k3s.post(self.lab, host, "cluster/member/list", {"linearizable": True})["members"]
        assert not any(member.get("isLearner") for member in members), members
        return {member["name"].partition(".")[0]: member["ID"] for member in members}

    def stop(self, *hosts: str) -> None:
        in_parallel(lambda host: self.lab.run(host, "systemctl stop k3s"), hosts)

    def empty(self, *hosts: str) -> None:
        """Stop the servers and delete their data."""
        self.stop(*hosts)
        for host in hosts:
            self.lab.run(host, f"rm -r {k3s.HOME}/db")

    def damage_database(self, *hosts: str) -> None:
        """Zero both meta pages of each server's database, and let systemd try to start it."""
        self.stop(*hosts)
        for host in hosts:
            self.lab.run(host, f"dd if=/dev/zero of={DATA}/member/snap/db bs=4096 count=2 conv=notrunc")
        for host in hosts:
            assert self.lab.run(host, "systemctl start k3s", check=False).returncode != 0

    def wal_inode(self, host: str) -> str:
        return self.lab.run(host, f"stat -c %i {DATA}/member/wal/*.wal").stdout.strip()

    def assert_kept_aside(self, host: str, wal_inode: str) -> None:
        """Assert that the host's former WAL is still on its disk, outside the data that k3s now uses."""
        found = self.lab.run(host, f"find {k3s.HOME} -inum {wal_inode} -name '*.wal'").stdout.split()
        assert len(found) == 1
        assert not found[0].startswith(f"{DATA}/")
        self.lab.run(host, f"grep -qF {shlex.quote(self.writes[0].value)} {found[0]}")

    def assert_complete(self) -> None:
        """Assert that exactly the lab's hosts are members, accept writes and have every acknowledged key."""
        hosts = [host.short for host in self.lab.hosts]
        k3s.wait_ready(self.lab, *hosts, within=30)
        self.write(hosts[-1], 1)
        for host in hosts:
            assert sorted(self.member_ids(host)) == sorted(hosts)
            assert missing(self.writes, self.read(host)) == []

    def assert_survives_restart(self) -> None:
        self.lab.reboot(*self.lab.hosts)
        k3s.wait_ready(self.lab)
        self.assert_complete()


@dataclass(frozen=True)
class Block:
    """Commands to paste together. An empty host is the control node."""

    host: str
    lines: tuple[str, ...]


def read_blocks(output: str) -> list[Block]:
    """Return each heading's commands, which are the more deeply indented lines below it."""
    blocks = []
    for heading in re.finditer(r"^(.*)On (?:(\S+), as root|this machine):\n", output, re.MULTILINE):
        deeper = " " * (len(heading[1]) + 1)
        lines = []
        for line in output[heading.end() :].splitlines():
            if not line.startswith(deeper):
                break
            lines.append(line.strip())
        assert lines, f"no command follows: {heading[0]}"
        blocks.append(Block(heading[2] or "", tuple(lines)))
    return blocks


def _as_script(lines: tuple[str, ...]) -> str:
    """Return a script that stops at the first command that fails, as the operator is told to."""
    script = ""
    for line in lines:
        script += f"{line}\n" if line.endswith(("&&", "\\", "|")) else f"{line} || exit\n"
    return script


class Operator:
    """A user in an empty directory, who knows one server and does only what Requorum prints."""

    def __init__(self, cluster: Cluster, directory: Path) -> None:
        self.lab = cluster.lab
        self.directory = directory
        self.password = k3s.password(self.lab, "etcd-2")
        self.settings = self._read_settings()
        self.pasted: list[Block] = []

    def _read_settings(self) -> dict[str, str]:
        """Return the unit of each host that has power, and its drop-ins that name a server."""
        command = f"cat {k3s.UNIT}; grep -rs server: {k3s.CONFIG}.d"
        hosts = filter(self.lab.is_on, self.lab.hosts)
        return {host.short: self.lab.run(host, command, check=False).stdout for host in hosts}

    def type(self, script: str) -> Output:
        path = f"{self.directory}/bin:{Path(sys.executable).parent}:{os.environ['PATH']}"
        done = subprocess.run(
            ["bash", "-c", script],
            cwd=self.directory,
            env=runs.environment() | {"PATH": path, "PYTHONPATH": str(runs.PROJECT)},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            encoding="utf-8",
            timeout=300,
            check=False,
        )
        print(f"$ {script}\n{done.stdout}[exit {done.returncode}]")
        assert "Traceback" not in done.stdout
        assert self.password not in done.stdout
        assert k3s.AGENT_TOKEN not in done.stdout
        return done

    def install_etcd(self) -> None:
        """Put the lab's etcd into the control node's PATH, so that a salvage can use the WAL's uncommitted writes."""
        (self.directory / "bin").mkdir()
        for program in ALL_PROGRAMS:
            (self.directory / "bin" / program).symlink_to(Path(self.lab.record.root, "usr/bin", program))

    def init(self, host: str) -> None:
        secrets = self.lab.secrets
        keys = f"--identity-file {secrets}/id_ed25519 --known-hosts {secrets}/known_hosts"
        done = self.type(f"requorum init --from-host root@{self.lab.host(host).address} {keys} -o k3s.yaml")
        assert done.returncode == 0, done.stdout

    def requorum(self, command: str) -> Output:
        return self.type(f"requorum {command} -i k3s.yaml")

    def follow(self) -> None:
        """Paste each stage until `plan` has no more commands.

        The operator accepts no offered decision, but repeats `plan` if a server may still be starting.
        """
        done = self.requorum("plan")
        for _ in range(MOST_STAGES):
            if done.returncode == NEEDS_DECISION:
                rerun = re.search(r"\[member-not-serving\](?s:.*)^rerun +(.*)$", done.stdout, re.MULTILINE)
                assert rerun, done.stdout
                done = self.type(rerun[1])
                continue
            assert done.returncode == 0, done.stdout
            blocks = read_blocks(done.stdout)
            if not blocks:
                assert re.search("^verdict +healthy", done.stdout, re.MULTILINE), done.stdout
                self.assert_token_is_secret()
                assert self._read_settings().items() <= self.settings.items()
                return
            done = self._paste_stage(blocks)
        raise AssertionError(f"there is still work after {MOST_STAGES} stages:\n{done.stdout}")

    def _paste_stage(self, blocks: list[Block]) -> Output:
        """Paste the blocks, and return the result of the last line, which is the next `plan`."""
        *earlier, last = blocks
        *commands, plan = last.lines
        assert not last.host
        assert " plan " in plan
        if commands:
            earlier.append(Block("", (*commands[:-1], commands[-1].removesuffix("&&"))))
        for block in earlier:
            self._paste(block)
        return self.type(plan)

    def _paste(self, block: Block) -> None:
        self.pasted.append(block)
        script = _as_script(block.lines)
        if block.host:
            host = next(host for host in self.lab.hosts if block.host in (host.name, host.short, host.address))
            done = self.lab.run(host, script, timeout=180, check=False)
            print(f"{host.short}# {script}\n{done.stdout}{done.stderr[-2000:]}[exit {done.returncode}]")
            assert self.password not in done.stdout + done.stderr
        else:
            done = self.type(script)
        assert done.returncode == 0, block

    def has_pasted(self, words: str) -> bool:
        return any(words in line for block in self.pasted for line in block.lines)

    def assert_token_is_secret(self) -> None:
        """Assert that no file on the control node has the token's password. A snapshot has only its hash."""
        files = [path for path in self.directory.rglob("*") if path.is_file()]
        assert any(path.name == "journal.jsonl" for path in files)
        assert [path for path in files if self.password.encode() in path.read_bytes()] == []
