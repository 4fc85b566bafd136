"""The first survey of a member whose short reads time out, with a fake etcdctl."""

import subprocess
from pathlib import Path

import pytest

from requorum.hosts.facts.state.api import API_AND_HEALTH_COMMAND, parse_api


@pytest.mark.parametrize(("later_leader", "is_healthy"), [(0, False), (7, True)])
def test_only_a_lost_leader_ends_the_wait(tmp_path: Path, later_leader: int, is_healthy: bool) -> None:
    tools = f"""find_runtime() {{ kind=service; }}
systemctl() {{ echo ActiveState=active; }}
ctl() {{
  local leader=7 header='"header":{{"cluster_id":1,"member_id":2}}'
  [ ! -e {tmp_path}/later ] || leader={later_leader}
  case "$*" in
    "endpoint status"*) echo '[{{"Status":{{'$header',"version":"3.4.23","raftAppliedIndex":1,"leader":'$leader'}}}}]';;
    "member list"*) echo '{{'$header',"members":[]}}';;
    get*) touch {tmp_path}/later; [ "$PATIENCE" != 1s ];;
  esac
}}
find_runtime
"""
    script = API_AND_HEALTH_COMMAND.replace("\nfind_runtime\n", "\n" + tools, 1)
    done = subprocess.run(["bash"], input=script, capture_output=True, text=True, check=True)
    api = parse_api(done.stdout, done.stderr)
    assert api.status is not None
    assert (api.is_healthy, api.status.leader) == (is_healthy, later_leader)


def test_a_healthy_member_gets_one_linearizable_read(tmp_path: Path) -> None:
    tools = f"""find_runtime() {{ kind=service; }}
systemctl() {{ echo ActiveState=active; }}
ctl() {{
  echo "$1" >> {tmp_path}/asked
  [ "$2" != status ] || echo '[{{"Status":{{"raftAppliedIndex":1,"leader":7}}}}]'
}}
find_runtime
"""
    script = API_AND_HEALTH_COMMAND.replace("\nfind_runtime\n", "\n" + tools, 1)
    done = subprocess.run(["bash"], input=script, capture_output=True, text=True, check=True)
    assert "linear=yes" in done.stdout.splitlines()
    assert (tmp_path / "asked").read_text().split().count("get") == 1
