"""A fake host that replays recorded output, and counts the requests."""

import json
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path

from requorum.etcd.storage import raft_snapshot
from requorum.hosts.facts.host import FactName
from requorum.hosts.facts.network import peers
from requorum.hosts.facts.state import ending, last_start, service_log
from requorum.remote import Output
from tests.unit.etcd.units import CONF, VENDOR, unit
from tests.unit.hosts.facts.fake_systemd_host import printed_files
from tests.unit.hosts.facts.samples import RECORDED, Sample
from tests.unit.local_shell import LocalShell, Said

SAMPLE = Sample("3.4.23")


def printed(state: str) -> dict[str, dict[str, int | str]]:
    said: dict[str, dict[str, int | str]] = json.loads((RECORDED / "hosts" / f"{state}.json").read_text())
    return said


@dataclass
class Counted(LocalShell):
    """A host that replays recorded output, and records each call: a batch's fact names, or what else was read.

    `meanwhile` has the calls that run in parallel with those, in no fixed order.
    """

    said: Mapping[str, Mapping[str, int | str]] = field(default_factory=dict)
    data: Path = Path("/nowhere")
    calls: list[object] = field(default_factory=list)
    meanwhile: list[str] = field(default_factory=list)
    peer_url: str = ""
    probes: int = 0
    """How often it was asked to connect to other members, which it does not do."""

    def batch(self, commands: Mapping[FactName, str], **_: object) -> dict[FactName, Output]:
        self.calls.append(set(commands))
        return {fact: replace(self._output(fact), command=command) for fact, command in commands.items()}

    def _output(self, fact: str) -> Output:
        """Return the recorded output with the local data path; empty if the fact was not recorded."""
        if fact in ("discovery", "conf"):
            conf = str(printed("healthy")["conf"]["stdout"]).replace("/var/lib/etcd", str(self.data))
            conf += f"\nETCD_INITIAL_ADVERTISE_PEER_URLS={self.peer_url}\n" * bool(self.peer_url)
            files = printed_files({CONF: conf, VENDOR: unit(f"EnvironmentFile=-{CONF}", "ExecStart=/usr/bin/etcd")})
            return Output(
                0, f"runtime=service etcd.service\nunit=etcd.service\nfragment={VENDOR}\n{files}end=yes\n", ""
            )
        nothing = printed("healthy")["mark"] if fact == "mark" else {"exit": 0, "stdout": "", "stderr": ""}
        said = self.said.get(fact, nothing)
        text = str(said["stdout"]).replace("/var/lib/etcd", str(self.data))
        return Output(int(said["exit"]), text, str(said["stderr"]), stdout_bytes=text.encode())

    def run(self, script: str, *, seconds: float, change: bool = False, clients_data: bool = False) -> Said:
        assert not change, script
        if script in (service_log.CONTACT_COMMAND, service_log.CRASH_COMMAND):
            self.meanwhile.append("crash" if script == service_log.CRASH_COMMAND else "leader loss")
            return super().run(script, seconds=seconds)
        if script.startswith(last_start.TITLE):
            self.meanwhile.append("last start")
            return Said(0, "", "")
        if script == ending.COMMAND:
            self.meanwhile.append("ending")
            return Said(0, "", "")
        if "\n{ dial " in script:  # the recorded WAL lists members that are on none of these hosts
            self.probes += 1
            return Said(0, "", "")
        if peers.ASK in script or script == service_log.ERRORS_COMMAND:  # the recorded addresses must not be contacted
            self.probes += 1
            return Said(0, "", "")
        known = {raft_snapshot.command(f"{self.data}/member/snap", f"{self.data}/member/wal"): "snapshots"}
        self.calls.append(known.get(script, "database" if f"{self.data}/member/snap/db" in script else script))
        return super().run(script, seconds=seconds)

    def fetch(self, script: str, to: Path, *, seconds: float, size: int = 0) -> str:
        self.calls.append("log")
        return super().fetch(script, to, seconds=seconds)


def deaf(folder: Path, log: list[tuple[str, bytes]]) -> Counted:
    """Return a running but unhealthy member with this WAL and the sample database."""
    (folder / "member/snap").mkdir(parents=True)
    (folder / "member/wal").mkdir()
    (folder / "member/snap/db").write_bytes(SAMPLE.db("m0"))
    for segment, content in log:
        (folder / "member/wal" / segment).write_bytes(content)
    return Counted(said=printed("healthy") | printed("deaf"), data=folder)
