"""Restarting and verifying flanneld. The change runs under bash with fake tools."""

from dataclasses import dataclass
from pathlib import Path

import pytest

from requorum.hosts.clients.flannel import config
from requorum.hosts.clients.flannel.changes import RestartFlannel
from requorum.run.change import ChangeFailedError
from tests.unit.builders import name
from tests.unit.local_shell import LocalShell, Said, stand_in

CONF = config.parse(f"""\
FLANNEL_ETCD_ENDPOINTS=https://{name(1)}:2379,https://{name(0)}:2379
FLANNEL_ETCD_PREFIX=/net
FLANNEL_OPTIONS=--etcd-cafile=/ca
""")
assert CONF is not None
CHANGE = RestartFlannel(name(0), CONF, patience=1)


@dataclass
class SandboxShell(LocalShell):
    """A shell that maps /var/lib/requorum and /run/flannel to a temporary directory."""

    folder: Path = Path()

    def run(self, script: str, *, seconds: float, change: bool = False) -> Said:
        moved = script.replace("/var/lib/requorum", str(self.folder)).replace("/run/flannel", str(self.folder))
        return super().run(moved, seconds=seconds, change=change)


@pytest.fixture
def host(tmp_path: Path) -> SandboxShell:
    """A fake host whose flanneld is restarted by writing a new process ID. The first endpoint does not respond."""
    tools, pid, folder = tmp_path / "tools", tmp_path / "pid", tmp_path / "notes"
    folder.mkdir()
    pid.write_text("100")
    show = f"printf 'ActiveState=active\\nMainPID=%s\\nExecMainStartTimestampMonotonic=5\\n' $(cat {pid})"
    stand_in(tools, "systemctl", f"case $1 in show) {show};; restart) echo 200 > {pid};; esac")
    stand_in(tools, "journalctl", "echo flanneld said this")
    (tmp_path / "keys").write_text("config subnets/10.1.5.0-24")
    curl = f"""case "$*" in *{name(1)}*) echo 'curl: (7) refused' >&2; exit 7;; esac
url=https://{name(0)}:2379/v2/keys/net
for key in $(cat {tmp_path}/keys); do
  [ "$*" != "-sS --max-time 5 --cacert /ca $url/$key?quorum=true" ] || {{ echo '{{"action":"get"}}'; exit; }}
done
cat {tmp_path}/otherwise"""
    (tmp_path / "otherwise").write_text('{"errorCode":100}')
    stand_in(tools, "curl", curl)
    (folder / "subnet.env").write_text("FLANNEL_NETWORK=10.1.0.0/16\nFLANNEL_SUBNET=10.1.5.1/24\n")
    (folder / "restart-flanneld").write_text("")
    return SandboxShell(stands_in=tools, folder=folder)


def test_restart_is_verified_before_it_stops_being_pending(host: SandboxShell) -> None:
    assert CHANGE.do(host)
    assert not (host.folder / "restart-flanneld").exists()
    assert not CHANGE.do(host)


@pytest.mark.parametrize(
    ("before", "cut_off", "restarts"),
    [
        ("--bip=10.1.5.1/24", "", False),
        ("--bip=10.1.9.1/24", "", True),
        ("--bip=10.1.5.1/24", "--bip=10.1.9.1/24", True),
    ],
    ids=["the same subnet", "another one", "another one, and interrupted before docker restarted"],
)
def test_docker_is_restarted_only_for_another_subnet(
    host: SandboxShell, before: str, cut_off: str, restarts: bool
) -> None:
    """A member in a container restarts with Docker. If it is the only member, flanneld would wait for it forever."""
    assert host.stands_in is not None
    served, systemctl = host.folder / "docker", host.stands_in / "systemctl"
    served.write_text(before)
    if cut_off:
        (host.folder / "docker.requorum").write_text(cut_off)
    own = f'echo "$*" >> {host.folder}/asked; [ "$2" != flanneld.service ] || printf %s --bip=10.1.5.1/24 > {served}\n'
    systemctl.write_text(systemctl.read_text().replace("restart)", f"restart) {own}"))
    assert CHANGE.do(host)
    asked = (host.folder / "asked").read_text().splitlines()
    alone = "restart flanneld.service --job-mode=ignore-requirements --no-block"
    assert asked == ([alone, "restart docker.service"] if restarts else [alone])
    assert not (host.folder / "docker.requorum").exists()


@pytest.mark.parametrize(
    ("otherwise", "says"), [("404 page not found", "404 page not found"), ('{"errorCode":100}', '"errorCode":100')]
)
def test_no_restart_without_the_network_in_etcd(host: SandboxShell, tmp_path: Path, otherwise: str, says: str) -> None:
    """Without its network configuration, flanneld would not come back, and Docker would stop with it."""
    (tmp_path / "keys").write_text("")
    (tmp_path / "otherwise").write_text(otherwise)
    with pytest.raises(ChangeFailedError, match=r"v2 API, /net/config.*refused.*not restarted\n.*ENABLE_V2") as failed:
        CHANGE.do(host)
    assert says in str(failed.value)
    assert (tmp_path / "pid").read_text() == "100"
    assert (host.folder / "restart-flanneld").exists()


def test_unchanged_process_fails_the_restart(host: SandboxShell) -> None:
    assert host.stands_in is not None
    systemctl = host.stands_in / "systemctl"
    systemctl.write_text(systemctl.read_text().replace("restart)", "never)"))
    with pytest.raises(ChangeFailedError, match=r"before .*MainPID=100 .*, now .*MainPID=100 (.|\n)*said this"):
        CHANGE.do(host)
    assert (host.folder / "restart-flanneld").exists()


@pytest.mark.parametrize("missing", ["keys", "subnet.env"])
def test_missing_lease_fails_the_restart(host: SandboxShell, tmp_path: Path, missing: str) -> None:
    if missing == "keys":
        (tmp_path / "keys").write_text("config")
    else:
        (host.folder / "subnet.env").write_text("")
    with pytest.raises(
        ChangeFailedError, match=r"the lease of this host in etcd \(/net/subnets/10.1.5.0-24|a new flanneld process"
    ):
        CHANGE.do(host)
    assert (host.folder / "restart-flanneld").exists()
