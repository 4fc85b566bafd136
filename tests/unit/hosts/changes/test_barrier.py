"""The barrier outlasts whatever a stopped start script has left running."""

import subprocess

import pytest

from requorum.hosts.changes.guard import LAUNCH

# The client has an ordinary name, and its script has exited. It ends once the barrier has waited for it.
LEAVE_CLIENT = """
identify_process; barrier_owner=$identity
mkfifo go; exec 3<> go
client=$(bash -c 'timeout 20 head -n 1 <&3 > /dev/null 2>&1 & echo $!')
read -r _ _ _ parent _ < /proc/$client/stat
[ "$parent" = 1 ] || { echo >&3; exit 77; }
sleep() { echo waited; echo >&3; exit; }
await_clients
echo >&3
"""


def test_an_orphan_of_any_name_is_awaited(tmp_path):
    script = LAUNCH + LEAVE_CLIENT
    done = subprocess.run(["bash", "-c", script], cwd=tmp_path, capture_output=True, text=True, timeout=60)
    if done.returncode == 77:
        pytest.skip("another process than init adopts orphans here")
    assert done.stdout == "waited\n"


@pytest.mark.parametrize(
    ("state", "parent", "session", "started", "is_awaited"),
    [
        pytest.param("S", 1, 7, 500, True, id="a client"),
        pytest.param("S", 1, 42, 500, False, id="a service"),
        pytest.param("S", 1, 7, 499, False, id="older than the barrier"),
        pytest.param("S", 7, 7, 500, False, id="its parent is alive"),
        pytest.param("Z", 1, 7, 500, False, id="a zombie"),
    ],
)
def test_other_processes_do_not_prolong_the_barrier(tmp_path, state, parent, session, started, is_awaited):
    process = tmp_path / "42"
    process.mkdir()
    (process / "ns").symlink_to("/proc/self/ns")
    (process / "stat").write_text(f"42 (a) b) {state} {parent} 7 {session} {'0 ' * 15}{started} 0\n")
    done = subprocess.run(["bash", "-c", f"{LAUNCH}barrier_owner='9 500'; is_new_orphan 42"], cwd=tmp_path)
    assert (done.returncode == 0) == is_awaited
