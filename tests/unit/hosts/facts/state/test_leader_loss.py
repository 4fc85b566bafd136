"""The time at which a member lost its leader is read from etcd's service log."""

import json
import subprocess
from datetime import UTC, datetime
from pathlib import Path

import pytest

from requorum.hosts.facts.state import service_log
from requorum.offline.logs.contact import find_leader_loss, parse_contact
from requorum.offline.logs.scan import scan

RECORDED = Path(__file__).parents[1] / "recorded" / "hosts"
AT = datetime(2026, 11, 25, 9, 12, 3, tzinfo=UTC).timestamp()


@pytest.mark.parametrize(
    ("line", "at"),
    [
        ("2026-11-25T09:12:03+0000 h etcd[26]: raft.node: 8e9e05c5 lost leader 91bc3c39 at term 2", AT),
        ('2026-11-25T10:12:03+0100 h etcd[26]: {"level":"info","msg":"raft.node: 8e9 lost leader 91b at term 2"}', AT),
        (
            "2026-11-25T09:12:03.123456789Z 2026-11-25 09:12:03.123456 I | raft: raft.node: 8e9 lost leader 91b at term 2",
            AT,
        ),
        ("2026-11-25T09:12:03+0000 h etcd[26]: raft.node: 8e9e05c5 elected leader 91bc3c39 at term 2", None),
        ("2026-11-25T09:12:03+0000 h etcd[26]: raft.node: 8e9 changed leader from 91b to 8e9 at term 3", None),
        ("yesterday h etcd[26]: raft.node: 8e9e05c5 lost leader 91bc3c39 at term 2", None),
        ("No journal files were found.", None),
        ("", None),
    ],
)
def test_log_line_is_parsed(line: str, at: float | None) -> None:
    assert find_leader_loss(parse_contact(line)) == at


@pytest.mark.parametrize("version", ["3.3.25", "3.5.16"])
def test_recorded_logs_of_other_versions_are_parsed(version: str) -> None:
    """Recorded on real hosts by record_hosts.py. etcd 3.5 logs JSON."""
    output = json.loads((RECORDED / f"{version}.json").read_text(encoding="utf-8"))
    printed = str(output["contact"]["stdout"])
    assert ('{"level":' in printed) == (version == "3.5.16")
    alone = float(output["machine"]["stdout"].partition("clock=")[2].split()[0])
    found = find_leader_loss(parse_contact(printed))
    assert found is not None
    assert -1 < found - alone < 60


def test_newest_line_counts(tmp_path) -> None:  # type: ignore[no-untyped-def]
    journal = tmp_path / "journalctl"
    journal.write_text(
        "#!/bin/sh\n"
        "echo '2026-11-25T09:13:00+0000 h etcd[26]: 8e9 is starting a new election at term 5'\n"
        "echo '2026-11-25T09:12:03+0000 h etcd[26]: raft.node: 8e9 lost leader 91b at term 2'\n"
        "echo '2026-11-25T09:00:00+0000 h etcd[26]: raft.node: 8e9 elected leader 91b at term 2'\n"
    )
    journal.chmod(0o755)
    output = subprocess.run(
        ["bash", "-c", service_log.CONTACT_COMMAND],
        capture_output=True,
        text=True,
        check=True,
        env={"PATH": f"{tmp_path}:/usr/bin:/bin"},
    )
    assert find_leader_loss(parse_contact(output.stdout)) == AT


def test_the_election_of_the_temporary_etcd_of_k3s_is_not_the_members() -> None:
    def log(*messages: str) -> str:
        return "".join(f"2026-11-25T09:12:03+0000 h k3s[26]: {message}\n" for message in messages)

    def has_no_leader(text: str) -> bool:
        return any(found.situation.name == "no-leader" and not found.has_ended for found in scan([text.encode()]))

    elected = "raft.node: 8e9 elected leader 8e9 at term 3"
    restarted = log(
        "raft.node: 8e9 lost leader 91b at term 2",
        "etcdserver: no leader",
        "Starting temporary etcd to reconcile with datastore",
        elected,
        "Reconciling bootstrap data between datastore and disk",
    )
    assert find_leader_loss(parse_contact(restarted)) == AT
    assert has_no_leader(restarted)
    assert find_leader_loss(parse_contact(restarted + log(elected))) is None
    assert not has_no_leader(restarted + log(elected))
