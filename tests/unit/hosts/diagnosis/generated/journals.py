"""What a host shows of the starts that an outside cause has ended: a fake of systemd's journal and properties."""

from datetime import UTC, datetime

from tests.unit.hosts.diagnosis.generated.model import Host, World

FLAG = "retired-option"
KEY = "/etc/etcd/peer.key"

_EXITED = "systemd[1]: etcd.service: Main process exited, code="
_FAILED = "systemd[1]: etcd.service: Failed with result "


def _exit(status: int, *errors: str) -> list[str]:
    return [*(f"etcd[99]: {error}" for error in errors), f"{_EXITED}exited, status={status}", f"{_FAILED}'exit-code'."]


def _fatal(error: str) -> str:
    return f'{{"level":"fatal","msg":"discovery failed","error":"{error}"}}'


_LAST_LINES = {
    "bad-flag": _exit(2, f"flag provided but not defined: -{FLAG}", "Usage:"),
    "no-memory": [f"{_EXITED}killed, status=9/KILL", f"{_FAILED}'signal'."],
    "slow-start": [
        "systemd[1]: etcd.service: start-pre operation timed out. Terminating.",
        "systemd[1]: etcd.service: Control process exited, code=killed, status=15/TERM",
        f"{_FAILED}'timeout'.",
    ],
    "unmounted": _exit(1, _fatal("cannot access data directory: open /var/lib/etcd/.touch: permission denied")),
    "bad-key": _exit(1, _fatal(f"open {KEY}: permission denied")),
    "wrapper": _exit(78),
}


def show_ending(world: World, host: Host, now: float) -> str:
    """Return the output of the command that reads how etcd ended."""
    if not host.cause:
        return f"now={now:.0f}"
    is_removed = "REMOVED" in world.options
    last = now - (120 if world.options & {"ONCE", "REMOVED"} else 3)
    lines = ["User=etcd", f"MemoryMax={2**26 if host.cause == 'no-memory' else 'infinity'}", "TimeoutStartUSec=1s"]
    for ended in [last] if "ONCE" in world.options else [last - 10, last - 5, last]:
        lines.append(_logged(ended - 1, "systemd[1]: Starting etcd.service - Etcd Server..."))
        lines += [_logged(ended, line) for line in _LAST_LINES[host.cause]]
    # Only the removal of these causes changes a file that etcd is known to depend on.
    edited = now - (60 if is_removed and host.cause in ("bad-flag", "no-memory", "slow-start") else 600)
    owner = "root:root" if host.cause == "bad-key" and not is_removed else "etcd:etcd"
    given = now - (60 if is_removed and host.cause == "bad-key" else 600)
    lines += [f"file {edited} /lib/systemd/system/etcd.service", f"path {given} {owner} 600 {KEY}"]
    return "\n".join([*lines, f"now={now:.0f}"])


def _logged(at: float, line: str) -> str:
    return f"{datetime.fromtimestamp(at, UTC):%Y-%m-%dT%H:%M:%S.%f%z} host {line}"
