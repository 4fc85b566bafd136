"""The alarms of a running member, from output that record_hosts.py recorded, and when `alarm list` is used."""

import json
import subprocess
from pathlib import Path

import pytest

from requorum.hosts.facts.state import api as members

RECORDED = Path(__file__).parents[1] / "recorded/hosts/3.3.25-nospace.json"


def test_alarm_list_is_used_if_the_status_has_no_alarms() -> None:
    """The status of 3.3 has no alarms. Without quorum, `alarm list` would hang and stay in the WAL."""
    recorded = json.loads(RECORDED.read_text(encoding="utf-8"))
    found, alone = (
        members.parse_api(recorded[fact]["stdout"], recorded[fact]["stderr"]) for fact in ("api", "api-alone")
    )
    assert found.status is not None
    assert found.status.errors == ("memberID:14436167642690841376 alarm:NOSPACE ",)
    assert alone.status is not None
    assert alone.status.errors == ()


ALONE, OLD, NEW = "", '"leader":1,"raftIndex":8', '"leader":1,"raftIndex":8,"raftAppliedIndex":8'


@pytest.mark.parametrize(
    ("status", "quorum", "lists", "alarms"),
    [
        (OLD, True, True, ("memberID:1 alarm:CORRUPT ",)),
        (OLD, True, False, ("unknown: etcdctl alarm list fails",)),
        (OLD, False, True, ()),
        (NEW, True, True, ()),
        (ALONE, True, True, ()),
    ],
)
def test_when_alarm_list_is_run(
    tmp_path: Path, status: str, quorum: bool, lists: bool, alarms: tuple[str, ...]
) -> None:
    """Only for a version whose status has no alarms, and only with quorum."""
    tools = f"""find_runtime() {{ kind=service; }}
systemctl() {{ echo ActiveState=active; }}
ctl() {{
  echo "$*" >> {tmp_path}/asked
  case "$*" in
    "endpoint status"*) echo '[{{"Status":{{{status}}}}}]';;
    get*) {str(quorum).lower()};;
    "alarm list") {str(lists).lower()} && echo "memberID:1 alarm:CORRUPT ";;
  esac
}}
find_runtime
"""
    script = members.API_COMMAND.replace("\nfind_runtime\n", "\n" + tools, 1)
    done = subprocess.run(["bash"], input=script, capture_output=True, text=True, check=True)
    found = [line.partition("=")[2] for line in done.stdout.splitlines() if line.startswith("alarm=")]
    assert tuple(found) == alarms, done
    assert ("alarm list" in (tmp_path / "asked").read_text()) == bool(alarms)
