"""Keep etcd from starting or from serving for a reason that has nothing to do with its data, and remove that reason."""

import shlex
from dataclasses import dataclass
from pathlib import Path

from lab.spec import Host

FLAG = "retired-option"
EXIT_STATUS = 78
PROXY_PASSWORD = "lab-only-4kq9zt7w"
AGENT = "lab-agent"
"""The unit that runs agent.sh."""

_WRAPPER = "/usr/local/sbin/run-etcd"
_PERMIT = "/etc/site-ready"
_DISK = "/vdb1"
_MOUNT_POINT = "/var/lib/etcd"
_LOG_PIPE = "/run/collector"
_MANAGER_DROP_INS = "/etc/systemd/system.conf.d"
_MEMORY_MEBIBYTES = 8
_OPEN_FILES = 512
_UNKNOWN = r"cause (\w+ ){0,3}is (unknown|not known)"


@dataclass(frozen=True, slots=True)
class Cause:
    """An outside cause on one host. The commands run on that host."""

    create: str
    """Runs while etcd is stopped."""
    remove: str
    """Also works if a command that Requorum printed has already removed the cause."""
    name: str
    """Matches a message that names the cause, or that admits not to know a cause which cannot be seen."""
    sign: str = ""
    """Is in the unit's journal once the cause has ended a start; empty if etcd keeps running."""


def cause_on(host: Host, fault: str) -> Cause:
    """Return the cause for one of `situation.OUTSIDE`."""
    causes = _list_not_starting(host) | _list_not_serving(host)
    return causes[fault]


def _list_not_starting(host: Host) -> dict[str, Cause]:
    etcd = f"{host.layout.programs}/etcd"
    key = host.certificates.peer_key if host.certificates else ""
    wrapper = f'#!/bin/sh\ntest -e {_PERMIT} || exit {EXIT_STATUS}\nexec {etcd} "$@"'
    return {
        "bad-flag": Cause(
            create=_edit_command(host, etcd, f"{etcd} --{FLAG}"),
            remove=_edit_command(host, f" --{FLAG}", ""),
            sign=f"not defined: -{FLAG}",
            name=FLAG,
        ),
        "no-memory": Cause(
            create=_chain(
                _set_service(host, f"MemoryMax={_MEMORY_MEBIBYTES}M"),
                _start_agent(f"limit_memory {host.layout.unit} {_MEMORY_MEBIBYTES}"),
            ),
            remove=_chain(f"systemctl stop {AGENT}", _set_service(host, "MemoryMax=2G")),
            sign="status=9/KILL",
            name="memory",
        ),
        "slow-start": Cause(
            create=_set_service(host, "ExecStartPre=/bin/sleep 1.5", "TimeoutStartSec=1"),
            remove=_set_service(host, "ExecStartPre=/bin/sleep 1.5"),
            sign="timed out",
            name="start timeout|TimeoutStart",
        ),
        # A bind mount stands in for the disk. With its working directory there, the unit would mount it.
        "unmounted": Cause(
            create=_chain(
                f"mkdir -m 700 {_DISK} && chown --reference {_MOUNT_POINT} {_DISK} && mv {_MOUNT_POINT}/* {_DISK}",
                f"chown root: {_MOUNT_POINT} && chmod 755 {_MOUNT_POINT}",
                f"echo '{_DISK} {_MOUNT_POINT} none bind,nofail 0 0' >> /etc/fstab",
                _set_service(host, "WorkingDirectory=/"),
            ),
            remove=f"findmnt {_MOUNT_POINT} || mount {_MOUNT_POINT}",
            sign="permission denied",
            name=r"\bmount(ed)?\b",
        ),
        "bad-key": Cause(
            create=f"chown root: {key}", remove=f"chown {host.layout.user}: {key}", sign="permission denied", name=key
        ),
        # No file that Requorum knows of changes when this cause is removed.
        "wrapper": Cause(
            create=f"echo '{wrapper}' > {_WRAPPER} && chmod 755 {_WRAPPER} && {_edit_command(host, etcd, _WRAPPER)}",
            remove=f"touch {_PERMIT}",
            sign=f"status={EXIT_STATUS}",
            name=rf"status\W+{EXIT_STATUS}\b",
        ),
    }


def _list_not_serving(host: Host) -> dict[str, Cause]:
    proxy = f"http://deploy:{PROXY_PASSWORD}@127.0.0.1:3128"
    environment = f"DefaultEnvironment=HTTP_PROXY={proxy} HTTPS_PROXY={proxy}"
    # A process keeps its environment, so a cause in there is gone only after a restart.
    restart = f"systemctl try-restart --no-block {host.layout.unit}"
    return {
        "leak": Cause(
            create=_chain(
                _set_service(host, f"LimitNOFILE={_OPEN_FILES}"),
                _start_agent(f"leak_connections {host.address} {_OPEN_FILES}"),
            ),
            remove=f"systemctl stop {AGENT}",
            name="open files|NOFILE",
        ),
        # A routing rule stands in for a firewall. It precedes the local table, so it applies to local clients too.
        "firewall": Cause(
            create=_chain(
                "ip rule add pref 2 table local && ip rule del pref 0",
                f"ip rule add pref 1 from {host.address} ipproto 6 sport 2379 blackhole",
            ),
            remove="ip rule del pref 1",
            name=f"firewall|{_UNKNOWN}",
        ),
        "proxy": Cause(
            create=_write_drop_in(_MANAGER_DROP_INS, "[Manager]", environment),
            remove=_chain(_write_drop_in(_MANAGER_DROP_INS, "[Manager]"), restart),
            name="HTTPS?_PROXY",
        ),
        # The process stays frozen when the agent has gone.
        "kept-frozen": Cause(
            create=_start_agent(f"keep_frozen {host.layout.unit}"),
            remove=f"systemctl stop {AGENT}",
            name=rf"\bhung\b|frozen|SIGSTOP|{_UNKNOWN}",
        ),
        # A token bucket drops every packet that is larger than the bucket. TCP connects, but no certificate arrives.
        "small-mtu": Cause(
            create=_chain(
                "tc qdisc add dev host0 root handle 1: htb",
                "tc class add dev host0 parent 1: classid 1:1 htb rate 10mbit",
                "tc qdisc add dev host0 parent 1:1 tbf rate 10mbit burst 600 limit 100000",
                "tc filter add dev host0 parent 1: protocol ip u32 match ip sport 2380 0xffff flowid 1:1",
                "tc filter add dev host0 parent 1: protocol ip u32 match ip dport 2380 0xffff flowid 1:1",
            ),
            remove="tc qdisc del dev host0 root",
            name=f"MTU|handshake|{_UNKNOWN}",
        ),
        # etcd blocks while it writes a log line, so there is no error to match, and none of its settings is wrong.
        "stalled-log": Cause(
            create=_chain(
                f"mkfifo -m 666 {_LOG_PIPE}",
                _start_agent(f"stall_log {_LOG_PIPE} {_PERMIT}"),
                f"until test -e {_LOG_PIPE}.full; do sleep 0.1; done",
                _set_service(host, f"StandardError=file:{_LOG_PIPE}"),
            ),
            remove=f"touch {_PERMIT}",
            name=_UNKNOWN,
        ),
    }


def _chain(*commands: str) -> str:
    return " && ".join(commands)


def _drop_ins_of(host: Host) -> str:
    return f"/etc/systemd/system/{host.layout.unit}.service.d"


def _write_drop_in(directory: str, *lines: str) -> str:
    write = f"printf '%s\\n' {shlex.join(lines)} > {directory}/site.conf"
    return _chain(f"mkdir -p {directory}", write, "systemctl daemon-reload")


def _set_service(host: Host, *lines: str) -> str:
    return _write_drop_in(_drop_ins_of(host), "[Service]", *lines)


def _edit_command(host: Host, old: str, new: str) -> str:
    files = f"{host.layout.unit_file} $(compgen -G '{_drop_ins_of(host)}/*.conf')"
    return _chain(f"sed -i '/^ExecStart=/s#{old}\\b#{new}#' {files}", "systemctl daemon-reload")


def _start_agent(arguments: str) -> str:
    script = Path(__file__).with_name("agent.sh").read_text(encoding="utf-8")
    install = f"printf %s {shlex.quote(script)} > /root/agent.sh"
    return _chain(install, f"systemd-run --unit {AGENT} bash /root/agent.sh {arguments}")
