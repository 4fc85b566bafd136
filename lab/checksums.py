"""Fingerprint the lab's hosts, so that a test can verify that nothing was changed.

Recorded for each host:
- mode, owner and SHA-256 of every file under /etc, /root, /home, /backup, /opt, /srv/tls and /var/lib/requorum, of etcd's
  unit files, of units created at run time, and of the files through which Requorum sets `--force-new-cluster`;
- the names in /var/lib, the boot ID, and the PID and start time of sshd;
- under Compose and `docker run`, the ID and the restart policy of each container;
- for an active etcd: its process, revision and member list;
- for an etcd that has its WAL open and listens, but waits for quorum: the unit's invocation ID and restart count.
  systemd restarts such an etcd every 90 seconds and counts it. Any other restart is not counted, so it shows up as a
  change.

The last run's lock is not recorded: a reboot removes it, and it blocks nothing once that run has ended. The following
are omitted because they change by themselves:
- `member/` in the data directory while etcd is running (in its unit or not) or restarting: every election extends the
  WAL;
- the PID of an etcd whose unit is not `active`. A crash-looping member without data gets 20 seconds to settle;
- container units, and the process of an unhealthy etcd in a container: the node service or the Docker unit restarts it.
"""

import shlex

from lab.errors import LabError
from lab.hosts import LabHosts
from lab.layouts import MEMBER_PIDS
from lab.parallel import in_parallel
from lab.spec import IN_CONTAINERS, Host

PLACES = (
    "/etc",
    "/root",
    "/home",
    "/backup",
    "/var/lib/requorum",
    "/opt",
    "/srv/tls",
    "/run/systemd/system",
    "/run/systemd/transient",
    "/run/requorum-force.env",
    "/run/requorum-force",
)

DEAF = "etcd that waits for a quorum"

# An emptied member fails about five times within two seconds of booting, until systemd gives up. Wait for that. Where
# systemd never gives up, wait for the pause between two attempts.
_INSPECT_SERVICE = r"""
has_wal() { [ -n "$(find "/proc/$(systemctl show --property=MainPID --value "$unit")/fd" -lname '*/wal/*.wal')" ]; }
for _ in {1..100}; do
    read -r active sub job < <(systemctl show --property=ActiveState,SubState,Job --value "$unit" | xargs)
    case $active/$sub/$job in
        failed/*|inactive/dead/) break ;;
        # A unit of Type=simple is active even if its etcd is about to fail.
        active/*) [ -z "$restarts_forever" ] || has_wal && break ;;
        activating/auto-restart/*) [ -n "$restarts_forever" ] && break ;;
        # An etcd that is about to fail also listens, but has no WAL open: the WAL is missing or unreadable.
        activating/start/*)
            [ -n "$(ss -Hltn 'sport = :2379')" ] && has_wal && waiting=yes && break ;;
    esac
    sleep 0.2
done > /dev/null
"""

_SCRIPT = r"""
export LC_ALL=C
unit={unit} restarts_forever={restarts_forever}
{inspect}
places=({places} /usr/lib/systemd/system/"$unit".service{{,.d}})
case $active$({members}) in inactive|failed) live=(); places+=({data}) ;; *) live=({data}/member) ;; esac
found=()
for place in "${{places[@]}}"; do [ -e "$place" ] && found+=("$place"); done
# In the data directory of a running etcd, include what was moved aside but not the member's own files.
[ ${{#live[@]}} -gt 0 ] && [ -d {data} ] && found+=({data})
skip=(\( -path "${{live[0]:-/nothing}}" -o -name 'docker-*.service' -o -name 'docker-*.scope*' -o -name 'libpod-*' \) -prune)
find "${{found[@]}}" -xdev "${{skip[@]}}" -o -printf '%p\t%y %m %u:%g %l\n' | sort -u
find /var/lib -mindepth 1 -maxdepth 1 -printf '%p\t%y %m %u:%g %l\n'
find "${{found[@]}}" -xdev "${{skip[@]}}" -o -type f -print0 | sort -zu | xargs -0r sha256sum |
    while read -r sum path; do printf '%s\tsha256 %s\n' "$path" "$sum"; done
start() {{ printf '%s\t%s %s\n' "$1" "$2" "$(cut -d')' -f2- "/proc/$2/stat" | cut -d' ' -f21)"; }}
printf 'boot\t%s\n' "$(cat /proc/sys/kernel/random/boot_id)"
printf 'etcd enabled\t%s\n' "$(systemctl is-enabled "$unit")"
start 'process sshd' "$(systemctl show --property=MainPID --value ssh)"
process=$({pid})  # a pod's may have ended since its state was read
[ "$active" != active ] || [ -z "$process" ] || start 'process etcd' "$process"
[ -z "${{waiting-}}" ] || printf '{waits}\t%s\n' "$(systemctl show --property=InvocationID,NRestarts "$unit" | sort | xargs)"
"""

_CONTAINERS = r"""
! systemctl is-active --quiet docker || docker ps --all --quiet |
    xargs -r docker inspect --format 'container {{.Name}}{{"\t"}}{{.Id}} {{.HostConfig.RestartPolicy.Name}}'
"""


def of_host(lab: LabHosts, host: Host) -> dict[str, str]:
    """Return the fingerprint of one host, or `{"power": "off"}` if it is powered off."""
    if not lab.is_on(host):
        return {"power": "off"}
    data = shlex.quote(lab.record.spec.data_dir_of(host))
    is_service = lab.record.spec.topology not in (*IN_CONTAINERS, "supervisord")
    if is_service:
        inspect, pid = _INSPECT_SERVICE, 'systemctl show --property=MainPID --value "$unit"'
    else:
        inspect, pid = f"read -r active _ < <({lab.runtime_of(host).state})", MEMBER_PIDS
    script = _SCRIPT.format(
        unit=host.layout.unit,
        restarts_forever="yes" if host.layout.restarts_forever else "",
        inspect=inspect,
        pid=pid,
        members=MEMBER_PIDS,
        places=shlex.join(PLACES),
        data=data,
        waits=DEAF,
    )
    if lab.record.spec.topology in ("compose", "docker-run"):
        script += _CONTAINERS
    printed = lab.run(host, script).stdout
    result = {"power": "on"}
    for line in printed.splitlines():
        name, _, value = line.partition("\t")
        result[name] = f"{result[name]} {value}" if name in result and value.startswith("sha256 ") else value
    if not is_service and not lab.healthy(host):
        result.pop("process etcd", None)
    if "process etcd" in result:
        client = lab.client(host, timeout=1)
        try:
            if not lab.record.spec.kubernetes:  # Kubernetes renews its leases all the time
                result["etcd revision"] = str(client.revision())
            result["etcd members"] = " ".join(client.members())
        except LabError as error:
            result["etcd revision"] = f"no answer: {error}"
        finally:
            client.close()
    return result


def of_lab(lab: LabHosts) -> dict[str, dict[str, str]]:
    """Return the fingerprint of every host, by host name."""
    results = in_parallel(lambda host: of_host(lab, host), lab.machines)
    return {host.name: answer for host, answer in zip(lab.machines, results, strict=True)}


def changes(before: dict[str, dict[str, str]], after: dict[str, dict[str, str]]) -> list[str]:
    """Describe the differences between two results of `of_lab`. The list is empty if nothing was changed."""
    differences = []
    for host in sorted(before.keys() | after.keys()):
        old, new = before.get(host, {}), after.get(host, {})
        for name in sorted(old.keys() | new.keys()):
            if old.get(name) != new.get(name) and not (
                name == DEAF and _is_systemd_restart(old.get(name), new.get(name))
            ):
                differences.append(f"{host}: {name}: {old.get(name, 'absent')} → {new.get(name, 'absent')}")
    return differences


def _is_systemd_restart(old: str | None, new: str | None) -> bool:
    """Return whether systemd restarted a waiting etcd after its start timeout. Only such restarts raise NRestarts."""
    counts = [int(status.rpartition("NRestarts=")[2]) for status in (old, new) if status is not None]
    return len(counts) == 2 and counts[0] < counts[1]
