"""Keep etcd from starting for a reason that has nothing to do with its data, and remove that reason again."""

from __future__ import annotations

from dataclasses import dataclass

from lab.spec import Host

FLAG = "retired-option"
EXIT_STATUS = 78

_WRAPPER = "/usr/local/sbin/run-etcd"
_PERMIT = "/etc/site-ready"
_DISK = "/vdb1"
_MOUNT_POINT = "/var/lib/etcd"
_MEMORY_MEBIBYTES = 8


@dataclass(frozen=True, slots=True)
class Cause:
    """An outside cause on one host. Both commands run on that host, and the first one while etcd is stopped."""

    create: str
    remove: str
    sign: str
    """Is in the unit's journal once the cause has ended a start."""
    name: str
    """Matches a message that names the cause."""


def cause_on(host: Host, fault: str) -> Cause:
    """Return the cause for one of `situation.OUTSIDE`."""
    unit, etcd = host.layout.unit, f"{host.layout.programs}/etcd"
    drop_ins = f"/etc/systemd/system/{unit}.service.d"
    key = host.certificates.peer_key if host.certificates else ""

    def set_service(*lines: str) -> str:
        return f"mkdir -p {drop_ins} && printf '%s\\n' '[Service]' {' '.join(lines)} > {drop_ins}/site.conf"

    def edit_command(old: str, new: str) -> str:
        files = f"{host.layout.unit_file} $(compgen -G '{drop_ins}/*.conf')"
        return f"sed -i '/^ExecStart=/s#{old}\\b#{new}#' {files}"

    # Lab hosts have no memory controller, so a service enforces the limit with SIGKILL, as the kernel would.
    enforce = f"""exec 3<> <(:); while ! read -t 0.02 -u 3; do
  while read -r pid; do
    read -r _ pages _ < /proc/$pid/statm && ((pages > {_MEMORY_MEBIBYTES * 256})) && kill -KILL $pid
  done < /sys/fs/cgroup/system.slice/{unit}.service/cgroup.procs
done 2> /dev/null"""
    # A bind mount stands in for the disk. With its working directory there, the unit would mount it.
    unmount = f"""mkdir -m 700 {_DISK} && chown --reference {_MOUNT_POINT} {_DISK} && mv {_MOUNT_POINT}/* {_DISK} &&
chown root: {_MOUNT_POINT} && chmod 755 {_MOUNT_POINT} &&
echo '{_DISK} {_MOUNT_POINT} none bind,nofail 0 0' >> /etc/fstab && {set_service("WorkingDirectory=/")}"""
    wrapper = f'#!/bin/sh\ntest -e {_PERMIT} || exit {EXIT_STATUS}\nexec {etcd} "$@"'
    causes = {
        "bad-flag": Cause(
            create=edit_command(etcd, f"{etcd} --{FLAG}"),
            remove=f"{edit_command(f' --{FLAG}', '')} && systemctl daemon-reload",
            sign=f"not defined: -{FLAG}",
            name=FLAG,
        ),
        "no-memory": Cause(
            create=f"{set_service(f'MemoryMax={_MEMORY_MEBIBYTES}M')} && echo '{enforce}' > /root/enforce && "
            "systemd-run --unit lab-enforce bash /root/enforce",
            remove=f"systemctl stop lab-enforce && {set_service('MemoryMax=2G')} && systemctl daemon-reload",
            sign="status=9/KILL",
            name="memory",
        ),
        "slow-start": Cause(
            create=set_service("'ExecStartPre=/bin/sleep 1.5'", "TimeoutStartSec=1"),
            remove=f"sed -i /^TimeoutStartSec/d {drop_ins}/site.conf && systemctl daemon-reload",
            sign="timed out",
            name="start timeout|TimeoutStart",
        ),
        "unmounted": Cause(
            create=unmount, remove=f"mount {_MOUNT_POINT}", sign="permission denied", name=r"\bmount(ed)?\b"
        ),
        "bad-key": Cause(
            create=f"chown root: {key}", remove=f"chown {host.layout.user}: {key}", sign="permission denied", name=key
        ),
        # No file that Requorum knows of changes when this cause is removed.
        "wrapper": Cause(
            create=f"echo '{wrapper}' > {_WRAPPER} && chmod 755 {_WRAPPER} && {edit_command(etcd, _WRAPPER)}",
            remove=f"touch {_PERMIT}",
            sign=f"status={EXIT_STATUS}",
            name=rf"status\W+{EXIT_STATUS}\b",
        ),
    }
    return causes[fault]
