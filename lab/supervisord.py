"""The `supervisord` topology: Debian's supervisord runs each member, which was unpacked by hand in /opt/etcd."""

from pathlib import Path

from lab import layouts
from lab.settings import Files, Settings, flags, take, text, variables
from lab.spec import Host

PACKAGE = "supervisor"
PROGRAM = "etcd-server"
CONFIG = "/etc/supervisor/conf.d/etcd.conf"
SCRIPT = f"{layouts.UNPACKED}/start.sh"
LOG = "/var/log/supervisor/etcd.log"

WAIT_FOR_DAEMON = "for _ in {1..100}; do [ -S /run/supervisor.sock ] && break; sleep 0.2; done"
"""A shell command. During a boot, sshd is ready before supervisord."""


def _program(host: Host, *lines: str) -> str:
    common = [
        f"directory={layouts.UNPACKED}",
        f"user={host.layout.user}",
        "autostart=true",
        "autorestart=true  ; also after a clean exit",
        "startsecs=3",
    ]
    return text([f"[program:{PROGRAM}]", *common, *lines])


def with_script(host: Host, settings: Settings) -> Files:
    """Render a script with relative paths and no `exec`. `supervisorctl stop` ends only the shell, and not etcd."""
    words = [f"--{flag}" if value == "true" else f"--{flag} {value}" for flag, value in settings.items()]
    command = " \\\n  ".join(["./etcd", *words]).replace(f"{layouts.UNPACKED}/", "./")
    return {
        SCRIPT: text(["#!/bin/sh", command]),
        CONFIG: _program(host, f"command={SCRIPT}", "redirect_stderr=true", f"stdout_logfile={LOG}"),
    }


def with_group(host: Host, settings: Settings) -> Files:
    """Render the same script, in a program whose whole process group is stopped."""
    files = with_script(host, settings)
    files[CONFIG] += text(["stopasgroup=true", "killasgroup=true"])
    return files


def with_command(host: Host, settings: Settings) -> Files:
    """Render flags and variables in the program's own section. supervisord chooses the log files."""
    environment = ",".join(variables(take(settings, "-file", "-auth")))
    command = " ".join([f"{layouts.UNPACKED}/etcd", *flags(settings)])
    return {CONFIG: _program(host, f"command={command}", f"environment={environment}")}


def hold(upper: Path) -> str:
    """Keep etcd from starting at the next boot of a powered-off host. Return the command that then undoes this."""
    path = upper / CONFIG.lstrip("/")
    path.write_text(path.read_text(encoding="utf-8").replace("autostart=true", "autostart=false"), encoding="utf-8")
    return f"{WAIT_FOR_DAEMON}; sed -i s/autostart=false/autostart=true/ {CONFIG}"
