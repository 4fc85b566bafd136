"""Power one host on and off: systemd-nspawn on an overlay, in its own control group and network namespace."""

import contextlib
import shlex
import socket
import subprocess
from datetime import UTC, datetime
from pathlib import Path

from lab import cgroups, docker, inotify, kubernetes_programs, mounts, network, wait
from lab.errors import LabError
from lab.parallel import in_parallel
from lab.shell import CLEAN_ENVIRONMENT, Completed, run
from lab.spec import WITH_ENGINE, Host
from lab.state import Record

# The overlay is mounted in the host's own mount namespace, so it disappears with the host. nspawn exits with 133 when
# the guest reboots. Any other code means that the host is off. It is logged, because the guest may have printed
# nothing.
_POWER = """\
#!/bin/sh
# Written by the lab: keeps one host running across its reboots.
# A missing group means that the lab was taken down meanwhile.
for group in {power_groups}; do echo 0 > "$group/cgroup.procs" || exit 1; done
while :; do
    (
        for group in {host_groups}; do echo 0 > "$group/cgroup.procs" || exit 1; done
        exec {own_mounts} sh -c {inner}
    )
    code=$?
    [ $code = 133 ] && continue
    echo "$(date -u +%FT%TZ) {ended} $code" >> {log}
    exit 0
done
"""


ENDED = "systemd-nspawn ended with exit code"


def power_log(record: Record, host: Host) -> Path:
    """Return the path of the log that has one line per power-on, power loss, or shutdown with its exit code."""
    return record.host_directory(host) / "power.log"


def last_power(record: Record, host: Host) -> str:
    """Return the last line of the power log, or an empty string."""
    try:
        return power_log(record, host).read_text(encoding="utf-8").rstrip().rpartition("\n")[2]
    except FileNotFoundError:
        return ""


def _log_power(record: Record, host: Host, what: str) -> None:
    with open(power_log(record, host), "a", encoding="utf-8") as stream:
        stream.write(f"{datetime.now(UTC):%Y-%m-%dT%H:%M:%SZ} {what}\n")


def group(record: Record, host: Host) -> str:
    """Return the control group that contains all of the host's processes."""
    return cgroups.group_of(record.spec.name, record.network, host.short)


def propagated(record: Record, host: Host) -> Path:
    """Return nspawn's directory for propagating mounts into the host. A killed nspawn leaves it behind."""
    return Path("/run/systemd/nspawn/propagate") / network.machine_name(record, host)


def power_group(record: Record, host: Host) -> str:
    """Return the control group of the script that restarts the host when it reboots."""
    return cgroups.group_of(record.spec.name, record.network, f"{host.short}.power")


def _lower_layers(record: Record, host: Host) -> str:
    if host not in record.kubelets:
        return record.root
    return f"{kubernetes_programs.path_of(record.root, record.spec.kubernetes)}/layer:{record.root}"


def _kubernetes_options(record: Record, host: Host) -> list[str]:
    if host not in record.kubelets:
        return []
    return [
        # kubelet tolerates a missing /dev/kmsg and a read-only /proc/sys only in a user namespace.
        "--private-users=identity",
        "--private-users-ownership=off",
        "--system-call-filter=@keyring",  # runc creates a session key
        f"--bind={record.image_store(host)}:/var/lib/containerd",
    ]


def switch_on(record: Record, host: Host) -> None:
    """Start the host and return at once; see `wait_reachable`.

    Raises:
        LabError: it is already running, or its network cannot be set up.
    """
    if cgroups.pids(group(record, host)):
        raise LabError(f"{host.name} is already switched on")
    directory = record.host_directory(host)
    (directory / "root").mkdir(exist_ok=True)
    work = record.disk(host) / "work"
    work.mkdir(exist_ok=True)
    network.plug_in(record, host)
    options = ",".join(
        [
            f"lowerdir={_lower_layers(record, host)}",
            f"upperdir={record.upper(host)}",
            f"workdir={work}",
            # A saved upper layer is restored as a copy, so nothing in it may refer to inodes.
            "index=off,xino=off,redirect_dir=off,metacopy=off",
        ]
    )
    mount = ["mount", "-t", "overlay", "overlay", "-o", options, str(directory / "root")]
    nspawn = [
        "systemd-nspawn",
        "--quiet",
        "--boot",
        "--register=no",
        "--keep-unit",
        "--settings=no",
        "--link-journal=no",
        "--resolv-conf=off",
        "--timezone=off",
        "--console=pipe",
        "--capability=CAP_NET_ADMIN",
        network.nspawn_option(record, host),
        *_kubernetes_options(record, host),
        f"--machine={network.machine_name(record, host)}",
        f"--hostname={host.name}",
        f"--directory={directory / 'root'}",
        *docker.nspawn_options(record, host),
    ]
    script = directory / "power.sh"
    text = _POWER.format(
        power_groups=" ".join(map(str, cgroups.create(power_group(record, host)))),
        host_groups=" ".join(map(str, cgroups.create(group(record, host)))),
        own_mounts=shlex.join([*mounts.OWN, *mounts.ENTER]),
        inner=shlex.quote(f"{shlex.join(mount)} && exec {shlex.join(nspawn)}"),
        ended=ENDED,
        log=shlex.quote(str(power_log(record, host))),
    )
    script.write_text(text, encoding="utf-8")
    _log_power(record, host, "switched on")
    environment = {**CLEAN_ENVIRONMENT, "SYSTEMD_NSPAWN_UNIFIED_HIERARCHY": "1", "SYSTEMD_NSPAWN_LOCK": "0"}
    if record.spec.topology in WITH_ENGINE:  # a bridge network needs /proc/sys/net of the host's own namespace
        environment["SYSTEMD_NSPAWN_API_VFS_WRITABLE"] = "network"
    with open(directory / "console.log", "ab") as console:
        # With setsid --fork, the host outlives this process and is not its child.
        subprocess.run(
            ["setsid", "--fork", "/bin/sh", str(script)],
            stdin=subprocess.DEVNULL,
            stdout=console,
            stderr=console,
            cwd="/",
            env=environment,
            check=True,
        )
    wait.until(lambda: is_on(record, host), f"{host.name} starts (see {directory / 'console.log'})", 10, every=0.01)


def cut_power(record: Record, hosts: tuple[Host, ...]) -> None:
    """Cut the power of all `hosts` at once. Their processes are killed and their peers get no notice.

    Killing nspawn is not enough, because the guest's init and etcd outlive it. On return the hosts' control groups are
    empty, so etcd is gone, and no interface has their addresses.
    """
    on = [host for host in hosts if is_on(record, host)]
    in_parallel(lambda host: network.unplug(record, host), hosts)
    for host in hosts:
        cgroups.kill(power_group(record, host))
        cgroups.kill(group(record, host))
    for host in hosts:
        network.remove(record, host)
        cgroups.remove(group(record, host))
        cgroups.remove(power_group(record, host))
        with contextlib.suppress(FileNotFoundError):
            propagated(record, host).rmdir()
    for host in on:
        _log_power(record, host, "power taken")


def is_on(record: Record, host: Host) -> bool:
    """Return whether any process of the host is running."""
    return bool(cgroups.pids(group(record, host)) or cgroups.pids(power_group(record, host)))


def init_pid(record: Record, host: Host) -> int | None:
    """Return the PID of the guest's init on this machine, or None while the host is off or between boots."""
    for pid in sorted(cgroups.pids(group(record, host))):
        try:
            status = Path(f"/proc/{pid}/status").read_text(encoding="utf-8")
        except FileNotFoundError, ProcessLookupError:
            continue
        for line in status.splitlines():
            words = line.split()
            # Require exactly two PID namespaces, ours and the guest's. A container in the guest has a PID 1 in a third.
            if words and words[0] == "NSpid:" and len(words) == 3 and words[-1] == "1":
                return pid
    return None


def run_inside(
    record: Record, host: Host, command: str, *, timeout: float, stdin: str | None, check: bool
) -> Completed:
    """Run a shell line on the host as root, without SSH."""
    pid = init_pid(record, host)
    if pid is None:
        raise LabError(f"{host.name} is switched off; run: python -m lab boot {host.short} --name {record.spec.name}")
    namespaces = ["--mount", "--uts", "--ipc", "--net", "--pid", "--cgroup", "--root", "--wd"]
    if record.spec.rhel7:  # the fakes are for Requorum; the lab needs what the real systemctl can do
        command = f"PATH=/usr/bin:/bin:$PATH\n{command}"
    return run(
        ["nsenter", f"--target={pid}", *namespaces, "/bin/bash", "-c", command],
        timeout=timeout,
        stdin=stdin,
        check=check,
    )


def etcd_pids(record: Record, host: Host) -> list[int]:
    """Return this machine's IDs of all the etcd processes on a host."""
    pids = []
    for pid in cgroups.pids(group(record, host)):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            if Path(f"/proc/{pid}/comm").read_bytes() == b"etcd\n":
                pids.append(pid)
    return pids


def listens(record: Record, host: Host, port: int) -> bool:
    """Return whether the host listens on TCP `port`. This reads /proc, so the server sees no connection."""
    # A container engine listens on a published port before etcd does, so look into etcd's own network namespace.
    pid = next(iter(etcd_pids(record, host)), None) if record.spec.topology in WITH_ENGINE else init_pid(record, host)
    if pid is None:
        return False
    rows: list[str] = []
    for table in ("tcp", "tcp6"):
        try:
            rows += Path(f"/proc/{pid}/net/{table}").read_text(encoding="ascii").splitlines()[1:]
        except FileNotFoundError, ProcessLookupError, OSError:
            return False  # just powered off
    # proc(5): local address:port in hexadecimal is the second field, the state is the fourth; 0A is LISTEN.
    return any(row.split()[1].endswith(f":{port:04X}") and row.split()[3] == "0A" for row in rows)


def wait_reachable(record: Record, host: Host, within: float = 60) -> None:
    """Wait until sshd sends its banner.

    A host that powers off while booting is started once more: another process may have taken the inotify instances that
    were free for it (see `inotify`). A second failure is an error.
    """
    tried_again = False

    def has_banner() -> bool:
        nonlocal tried_again
        if not is_on(record, host):
            if tried_again:
                log = record.host_directory(host) / "console.log"
                tail = "\n".join(log.read_text(encoding="utf-8", errors="replace").splitlines()[-15:])
                raise LabError(
                    f"{host.name} went off while booting, twice: {last_power(record, host)}. "
                    f"The end of its console, {log}:\n{tail or '(no output)'}"
                )
            inotify.require(1)
            tried_again = True
            cut_power(record, (host,))
            switch_on(record, host)
            return False
        try:
            with socket.create_connection((host.address, record.spec.ssh_port), timeout=0.5) as connection:
                connection.settimeout(2)
                return connection.recv(4) == b"SSH-"
        except OSError:
            return False

    wait.until(has_banner, f"sshd of {host.name} ({host.address}:{record.spec.ssh_port}) responds", within)
    if host in record.kubelets and (pid := init_pid(record, host)):
        network.name_namespace(record, host, pid)


def boot_id(record: Record, host: Host) -> str:
    """Return the host's boot ID, which changes with every boot."""
    pid = init_pid(record, host)
    if pid is None:
        raise LabError(f"{host.name} is switched off")
    return Path(f"/proc/{pid}/root/proc/sys/kernel/random/boot_id").read_text(encoding="ascii").strip()
