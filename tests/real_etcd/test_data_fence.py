"""Real etcd judges the fence, the stop and the start of the runtime that changes only data."""

import subprocess

import pytest

from requorum.hosts.runtimes.data_only.changes import (
    PlaceFence,
    RemoveFence,
    StartLauncher,
    StopLauncher,
    TryFence,
)
from tests.unit.local_shell import LocalShell


@pytest.mark.parametrize("has_member", [False, True])
def test_etcd_exits_at_the_fence_without_touching_the_data(etcds, tmp_path, has_member):
    if has_member:
        (tmp_path / "member").mkdir()
    (tmp_path / "proxy").touch()
    before = sorted(tmp_path.rglob("*"))
    for etcd in etcds:
        command = ["unshare", "--net", "sh", "-c", 'ip link set lo up; exec "$@"', "-", etcd.folder / "etcd"]
        result = subprocess.run(
            [*command, "--data-dir", tmp_path], capture_output=True, text=True, timeout=30, check=False
        )
        assert result.returncode != 0
        assert "proxy" in result.stderr
        assert sorted(tmp_path.rglob("*")) == before


@pytest.fixture
def run(etcds, tmp_path):
    """Start etcd with a command, fence and stop it with another, and run a check. No other process is visible."""
    programs = max(etcds, key=lambda etcd: etcd.version).folder
    data = tmp_path / "data"
    variables = {
        "etcd_launcher": "yes",
        "etcd_operators_commands": "yes",
        "etcd_data_dir": str(data),
        "etcd_fence": f"{data}/proxy",
    }

    variables["etcd_wal_dir"] = f"{data}/member/wal"
    variables["etcd_log_files"] = "/var/log/requorum-start.log"

    def run(start, stop, check):
        start = start.format(etcd=f"{programs}/etcd --data-dir {data}", data=data)
        changes = {
            "start": StartLauncher("host", start, stop, serves=False),
            "try": TryFence("host", start, stop, "/start.py"),
            "fence": PlaceFence("host", f"{data}/proxy"),
            "unfence": RemoveFence("host", f"{data}/proxy"),
            "stop": QuickStop("host", command=stop),
        }
        for name, change in changes.items():
            (tmp_path / name).write_text(change.script())
        (tmp_path / "all").write_text(f"""set -e
ip link set lo up
for directory in /run /var/log /var/lib; do mount -t tmpfs none $directory; done
mkdir data && mount -t tmpfs none data
bash start || {{ ! pidof etcd && exit 3; }}
bash fence
bash stop && stopped=yes
{check}""")
        return LocalShell(alone=True, variables=variables).run(f"cd {tmp_path} && unshare --net bash all; exit")

    return run


class QuickStop(StopLauncher):
    seconds = 8


def test_a_supervisor_that_keeps_restarting_etcd_does_not_pass_the_fence(run):
    result = run(
        "while :; do {etcd}; echo >> /run/exits; done",
        "kill $(pidof etcd); exit 3",
        """[ "$stopped" ]; touch /run/exits /run/stopped
until [ $(wc -l < /run/exits) -gt 5 ]; do bash stop | grep -q already; done
[ -z "$(find data -newer /run/stopped)" ]""",
    )
    assert result.exit == 0, result.stderr


def test_an_etcd_that_outlives_its_script_is_stopped(run):
    result = run("echo $$ > /run/script; {etcd}; true", "kill $(cat /run/script)", '[ "$stopped" ] && ! pidof etcd')
    assert result.exit == 0, result.stderr
    assert "Sending SIGTERM" in result.stdout


def test_a_stop_command_without_effect_fails_and_kills_nothing(run):
    result = run("{etcd}", "true", '[ ! "$stopped" ] && pidof etcd')
    assert result.exit == 0, result.stderr
    assert "after this stop command: true" in result.stderr


@pytest.mark.parametrize(("then", "left"), [("true", ["proxy"]), ("bash unfence", [])])
def test_the_fence_is_also_beneath_the_mount_of_a_data_disk(run, tmp_path, then, left):
    result = run("{etcd}", "kill $(pidof etcd)", f"{then} && mountpoint data")
    assert result.exit == 0, result.stderr
    assert [path.name for path in (tmp_path / "data").iterdir()] == left


def test_an_etcd_that_starts_on_other_data_is_stopped_again(run):
    result = run("{etcd}-other", "kill $(pidof etcd)", "true")
    assert result.exit == 3
    assert "data-other/member/snap/db instead" in result.stderr


REFUSED = "grep /start.py /var/lib/requorum/launcher-deletes-data && [ -f data/proxy ] && ! pidof etcd"


@pytest.mark.parametrize(
    ("start", "check"),
    [
        ("{etcd}", 'bash try && [ "$(ls -A data)" = proxy ] && [ -e /run/requorum-stopped ]'),
        ("{etcd} || [ ! -f {data}/proxy ] || rm -r {data}/member", f"! bash try && {REFUSED}"),
        ("rm -f {data}/proxy; {etcd}", f"! bash try && {REFUSED} && [ ! -e data/member/wal ]"),
    ],
)
def test_the_trial_shows_whether_a_launcher_leaves_the_fence_and_the_data(run, start, check):
    result = run(start, "kill $(pidof etcd)", f"rm -rf data/member; {check}")
    assert result.exit == 0, result.stderr


def test_a_launcher_that_deletes_the_data_at_its_start_is_stopped(run):
    check = "mkdir -p data/member/wal; touch data/member/wal/0.wal; ! bash start && [ -f data/proxy ] && ! pidof etcd"
    result = run("rm -rf {data}/member; {etcd}", "kill $(pidof etcd)", check)
    assert result.exit == 0, result.stderr
    assert "has removed the member's data" in result.stderr


def test_a_stop_fails_if_the_launcher_has_removed_the_fence(run, tmp_path):
    result = run("{etcd}", f"rm {tmp_path}/data/proxy; kill $(pidof etcd)", '[ ! "$stopped" ] && [ -f data/proxy ]')
    assert result.exit == 0, result.stderr
    assert "has removed the fence" in result.stderr


def test_an_unknown_program_that_serves_the_data_is_left_running(etcds, tmp_path):
    (tmp_path / "vectors").symlink_to(max(etcds, key=lambda etcd: etcd.version).folder / "etcd")
    data = tmp_path / "data"
    start = StartLauncher("host", f"{tmp_path}/vectors --data-dir {data}", "touch /run/stopped", 3, serves=False)
    (tmp_path / "start").write_text(start.script())
    (tmp_path / "all").write_text("""ip link set lo up
for directory in /run /var/log /var/lib; do mount -t tmpfs none $directory || exit; done
! bash start && [ ! -e /run/stopped ] && [ ! -e /run/requorum-barrier ]""")
    variables = {
        "etcd_launcher": "yes",
        "etcd_operators_commands": "yes",
        "etcd_data_dir": str(data),
        "etcd_fence": f"{data}/proxy",
    }
    variables["etcd_wal_dir"] = f"{data}/member/wal"
    result = LocalShell(alone=True, variables=variables).run(f"cd {tmp_path} && unshare --net bash all; exit")
    assert result.exit == 0, result.stderr
