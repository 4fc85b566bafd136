"""Turn the three hosts of a lab into servers of a fake k3s (`lab/standins/k3s.py`), laid out as by k3s's installer.

The first server has `--cluster-init` in its unit, and generates the token. The second has `-s` and the password in its
unit. The third has `server` and the full token in config.yaml. Each has the agents' token in another place.
"""

import json
import shlex
from dataclasses import replace
from pathlib import Path
from typing import Any

from lab import provision, rootfs, standins, wait
from lab.cluster import Lab
from lab.spec import Host

RELEASE = "trixie"
"""It has etcd 3.5."""
PACKAGES = rootfs.STANDIN_PACKAGES
HOME = "/var/lib/rancher/k3s/server"
CONFIG = "/etc/rancher/k3s/config.yaml"
AGENT_TOKEN = "lab-agent-token"
UNIT = "/etc/systemd/system/k3s.service"

_PLACE = "usr/local/lib/k3s-standin"
_MODULES = ("k3s.py", "k3s_settings.py", "k3s_secrets.py")
_HIDDEN_NAMES = {"etcd": "k3s-server", "etcdctl": "ctl", "etcdutl": "utl"}
_UNIT = """\
[Unit]
Description=A fake k3s

[Install]
WantedBy=multi-user.target

[Service]
Type=notify
EnvironmentFile=-/etc/default/%N
EnvironmentFile=-/etc/sysconfig/%N
EnvironmentFile=-{unit}.env
KillMode=process
Delegate=yes
TimeoutStartSec=0
Restart=always
RestartSec=5s
Environment={environment}
ExecStart=/usr/local/bin/k3s \\
    server \\
{words}
"""


def install(lab: Lab) -> None:
    """Reinstall the hosts without etcd, and build a cluster. The lab must have RELEASE and PACKAGES."""
    lab.power_off(*lab.hosts)
    for host in lab.hosts:
        _provision(lab, host)
    lab.boot(*lab.hosts)
    first, second, third = lab.hosts
    url = f"https://{first.address}:6443"
    _set_up(lab, first, words=("--cluster-init",), variables=f"K3S_AGENT_TOKEN='{AGENT_TOKEN}'\n")
    _set_up(
        lab, second, words=("-s", url, "--agent-token", AGENT_TOKEN), environment=f"K3S_TOKEN={password(lab, first)}"
    )
    _set_up(lab, third, config=f"server: {url}\ntoken: {token(lab, first)}\nagent-token: {AGENT_TOKEN}\n")


def _provision(lab: Lab, host: Host) -> None:
    # A host that is not among the lab's members gets neither etcd's programs nor its unit.
    provision.provision(lab.record, replace(host, etcd_name=""), lab.secrets)
    disk = provision.Disk(Path(lab.record.root), lab.record.upper(host))
    disk.hide("etc/init.d/etcd")
    disk.hide("var/lib/etcd")
    for program, name in _HIDDEN_NAMES.items():
        disk.write(f"{_PLACE}/{name}", (disk.lower / "usr/bin" / program).read_bytes(), 0o755)
    for module in _MODULES:
        disk.write(f"{_PLACE}/{module}", standins.text(module), 0o755)
    disk.link("usr/local/bin/k3s", f"/{_PLACE}/k3s.py")


def _set_up(
    lab: Lab, host: Host, *, words: tuple[str, ...] = (), environment: str = "", variables: str = "", config: str = ""
) -> None:
    quoted = "".join(f"\t'{word}' \\\n" for word in words)
    lab.run(
        host, f"install -m 644 /dev/stdin {UNIT}", stdin=_UNIT.format(unit=UNIT, words=quoted, environment=environment)
    )
    lab.run(host, f"install -m 600 /dev/stdin {UNIT}.env", stdin=variables)
    lab.run(host, f"install -D -m 600 /dev/stdin {CONFIG}", stdin=f"{config}disable:\n  - traefik\n")
    lab.run(host, "systemctl enable --now k3s || ! journalctl -u k3s -n 30 >&2", timeout=120)


def token(lab: Lab, host: str | Host) -> str:
    """Return the token in a server's file, in its full form."""
    return lab.run(host, f"cat {HOME}/token").stdout.strip()


def password(lab: Lab, host: str | Host) -> str:
    return token(lab, host).rpartition(":")[2]


def post(lab: Lab, host: str | Host, path: str, body: dict[str, Any] | None = None) -> dict[str, Any]:
    """Send a request to a server's JSON gateway, such as `kv/range`. Raises LabError unless it succeeds."""
    tls = f"{HOME}/tls/etcd"
    command = ["curl", "--silent", "--show-error", "--fail-with-body", "--max-time", "5", "--data", "@-"]
    command += ["--cacert", f"{tls}/server-ca.crt", "--cert", f"{tls}/client.crt", "--key", f"{tls}/client.key"]
    command.append(f"https://127.0.0.1:2382/v3/{path}")
    answer: dict[str, Any] = json.loads(lab.run(host, shlex.join(command), stdin=json.dumps(body or {})).stdout)
    return answer


def wait_ready(lab: Lab, *hosts: str | Host, within: float = 90) -> None:
    """Wait until k3s is active on these hosts, or on all, and its member is part of a quorum."""

    def check() -> None:
        for host in hosts or lab.hosts:
            lab.run(host, "systemctl is-active k3s")
            post(lab, host, "cluster/member/list", {"linearizable": True})

    wait.until_passes(check, "k3s is ready", within)
