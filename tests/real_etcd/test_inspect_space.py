"""What `requorum inspect` says about a database's space and a full quota. A real etcd is the judge."""

import json
import random
import re
import shlex
import subprocess
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest

from requorum.cli import main
from tests.real_etcd.stops import stop
from tests.real_etcd.tail_cluster import Cluster, Etcd, Member, b64, until
from tests.real_etcd.writes import put

QUOTA = 16_000_000
"""Free pages vary with the timing of etcd's commits. They must stay below a quarter of a database that has only live keys."""


def run_requorum(capfd: pytest.CaptureFixture[str], *words: str) -> dict[str, Any]:
    """Return the JSON document, with the text for a terminal as `text`."""
    capfd.readouterr()
    assert main([*words, "--json"]) == 0
    text, start, rest = capfd.readouterr().out.partition('{\n  "schema"')
    return {**json.loads(start + rest), "text": text}


def run_shell(member: Member, command: str) -> None:
    env = {"PATH": member.etcd.path, "ETCDCTL_API": "3"}
    done = subprocess.run(["bash", "-c", command], env=env, cwd=member.folder, capture_output=True, check=False)
    assert done.returncode == 0 or b"has been compacted" in done.stderr, done.stderr


def etcdctl(member: Member, arguments: str) -> None:
    run_shell(member, f"etcdctl --endpoints=127.0.0.1:{member.client_port} --command-timeout=60s {arguments}")


@pytest.mark.parametrize("sizes", [(2100, 300), (0, 40, 900, 2100, 5000, 20_000)])
def test_space_is_divided_and_estimated(
    etcds: list[Etcd],
    tmp_path: Path,
    capfd: pytest.CaptureFixture[str],
    monkeypatch: pytest.MonkeyPatch,
    sizes: tuple[int, ...],
) -> None:
    choose = random.Random(1).choice
    with Cluster.of(etcds[-1], tmp_path / "etcd", 1) as cluster:
        [member] = cluster.members
        client = member.client(30)
        for step in (1, 2):
            put(member, {f"/app/data/{number}": "v" * choose(sizes) for number in range(0, 1500, step)})
        for _ in range(20):
            put(member, {"/hot/key": "v" * 30_000, "/gone/key": "v" * 20_000, "compact_rev_key": "1"})
        client.call("kv/deleterange", key=b64(b"/gone/key"))
        etcdctl(member, "snapshot save s.db")
        in_use = int(client.call("maintenance/status")["dbSizeInUse"])
        [described] = run_requorum(capfd, "inspect", str(member.folder / "s.db"))["inputs"]
        space = described["space"]
        keys = [(key["key"], key["revisions"], key["is_deleted"]) for key in space["largest_keys"]]
        assert keys[:2] == [("/hot/key", 20, False), ("/gone/key", 21, True)]
        assert [(prefix["prefix"], prefix["keys"], prefix["revisions"]) for prefix in space["largest_prefixes"]] == [
            ("/app/data/", 1500, 2250),
            ("/hot/", 1, 20),
            ("/gone/", 0, 21),
            ("compact_rev_key", 1, 20),
        ]
        assert space["live_bytes"] + space["history_bytes"] == pytest.approx(in_use, rel=0.02)
        assert space["live_bytes"] + space["history_bytes"] + space["free_bytes"] == described["database_bytes"]

        etcdctl(member, f"compaction --physical {described['revision']}")
        etcdctl(member, "defrag")
        shrunk = int(client.call("maintenance/status")["dbSize"])
        assert space["compacted_bytes"] == pytest.approx(shrunk, rel=0.02)
        assert space["live_bytes"] == pytest.approx(shrunk, rel=0.15)

        monkeypatch.setattr("requorum.etcd.storage.store_check._MAX_SEEN_BYTES", 20_000)
        assert run_requorum(capfd, "inspect", str(member.folder / "s.db"))["inputs"] == [described]


@pytest.mark.parametrize(
    ("given", "key"), [("s.db", "/hot"), ("m0", "/hot"), ("s.db", "/live/{}"), ("s.db", "/registry/configmaps/a/b")]
)
def test_the_advice_ends_the_outage(
    etcds: list[Etcd],
    tmp_path: Path,
    capfd: pytest.CaptureFixture[str],
    monkeypatch: pytest.MonkeyPatch,
    given: str,
    key: str,
) -> None:
    quota = f"--quota-backend-bytes={QUOTA}"
    with Cluster.of(etcds[-1], tmp_path / "etcd", 1, quota) as cluster:
        [member] = cluster.members
        monkeypatch.chdir(member.folder)
        monkeypatch.setenv("PATH", member.etcd.path)
        with suppress(ValueError):
            for number in range(1000):
                put(member, {key.format(number): "v" * 100_000})
        until("the alarm", lambda: "alarms" in member.client().call("maintenance/alarm"))
        etcdctl(member, "snapshot save s.db")
        stop(member)

        advice = run_requorum(capfd, "inspect", given)
        [salvage] = advice["next"]
        drops_history = "add `--bump`" in " ".join(advice["text"].split())
        assert drops_history == (key != "/live/{}")
        if drops_history:
            salvage += " --bump"
        restore = run_requorum(capfd, *shlex.split(salvage)[1:])["next"][0].splitlines()[-1]
        identity = f"--name m0 --initial-cluster m0={member.peer} --initial-advertise-peer-urls {member.peer}"
        run_shell(member, f"{restore.replace('etcdutl', 'etcdctl')} {identity}")  # Debian has no etcdutl.
        if not drops_history:
            [quota] = re.findall(r"--quota-backend-bytes=\d+", advice["text"])
        member.directory = "restored.etcd"
        member.start([member], quota)
        until("the start", member.serves)
        put(member, {"/new": "v" * 200_000})
        assert "alarms" not in member.client().call("maintenance/alarm")
        assert member.client().call("kv/range", key=b64(key.format(0).encode()))["count"] == "1"
