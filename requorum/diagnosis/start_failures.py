"""Why members that have their data do not run, or take no writes, as far as the facts say; how to start them. Pure."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import datetime, timezone
from pathlib import PurePosixPath
from urllib.parse import urlsplit

from requorum.diagnosis.capacity import has_alarm
from requorum.diagnosis.hazards.misplaced_data import describe_other_data, set_aside_command
from requorum.diagnosis.runtime import probe_needs_all_members, quoted_values
from requorum.etcd.config.env_file import PATH, UNFORCE
from requorum.etcd.storage.backend import DbMember
from requorum.facts.api import Member
from requorum.facts.certificates import is_address
from requorum.facts.host import HostFacts
from requorum.facts.manifest import PROBE
from requorum.facts.process import Process
from requorum.facts.runtime import MANIFEST
from requorum.facts.service import FORCE, FORCE_ENVIRONMENT
from requorum.inventory import Inventory

GONE = "its data is gone"
FULL = 1 << 20
"""With fewer bytes free than this etcd cannot be expected to write."""
NOSPACE_REMEDY = (
    "on one member: compact (etcdctl compact REVISION), on every member, one after the other: etcdctl defrag; raise "
    "ETCD_QUOTA_BACKEND_BYTES if it is too small, and restart one member after the other, each once the last one answers; "
    "then etcdctl alarm disarm (all with ETCDCTL_API=3; on OpenShift `etcdctl3` is that)"
)


def start_advice(intact: Sequence[HostFacts], owners: Mapping[str, str], quorum: int) -> tuple[str, ...]:
    """What is to be started: whose log ends highest first, then the easiest. What runs is named only where it should be enough.

    A member that starts is led by nobody whose log ends below its own; an emptied host that nobody sees votes for whoever asks.

    `owners`: on which host the member belongs whose data each host has, as its peer URL says.
    """
    able = [f for f in intact if not f.ran_committed]  # which comes back as a new member, once the others answer
    intact = able if len(able) >= quorum else intact
    down = sorted((f for f in intact if not f.unit.is_running), key=lambda f: (f.unit.fenced, f.unit.masked))
    down.sort(key=lambda f: (f.data.last if f.data is not None else None) or (0, 0), reverse=True)
    running = [f for f in intact if f.unit.is_running]
    named = [*down, *(running if len(running) >= quorum or not down else [])]
    lines = [line for f in named for line in _start(f, owners.get(f.name, ""))]
    dying = [f for f in intact if f.unit.active == "failed" or f.unit.sub == "auto-restart"]
    return (*lines, "then run the same command again: it says whether the cluster is whole", *map(_if_it_panics, dying))


def _if_it_panics(facts: HostFacts) -> str:
    """The survey reads but a part of a database, and takes such data for whole."""
    return (
        f"if etcd on {facts.name} ends at each start, and its log blames the data (a page, a checksum, an index; not a right, "
        f"memory or space), that is damaged where nobody has looked: keep it (`{set_aside_command(f'{facts.conf.data_dir}/member')}`), "
        f"and give the member up: `{facts.name}: {{…, lost: true}}`; the same command then goes by the others"
    )


def _start(facts: HostFacts, owner: str) -> list[str]:
    if owner in ("", facts.name):
        return [*down_reasons(facts), f"{facts.name}: {start_command(facts)}"]
    return [
        f"{facts.name} has the data of {owner}'s member in {facts.conf.data_dir}: with etcd stopped on both, keep what "
        f"{owner} has now, move it there (owner, modes and SELinux labels kept), and start etcd on {owner} then"
    ]


def stray_processes(facts: HostFacts) -> list[Process]:
    """The etcds that the unit of a service did not start, and does not stop; empty where there is none.

    While the unit has a process of its own, another one may have been put elsewhere by a wrapper (su, runuser). One that
    shows no arguments begins or ends: as a rule it is the survey's own `etcd --version`.
    """
    runtime = facts.unit.runtime
    if runtime.kind != "service" or runtime.astray or facts.unit.main_pid:
        return []
    return [process for process in facts.processes if process.told and not process.belongs_to(runtime.unit)]


def stop_advice(stray: Process) -> str:
    """What ends such an etcd for good, and waits until it has.

    Started by hand, it may be within sshd.service: that is to go on. A transient unit cannot be disabled.
    """
    if stray.unit.endswith(".service") and "etcd" in stray.unit:
        return f"{{ systemctl disable --now {stray.unit} || systemctl stop {stray.unit}; }}"
    return f"kill {stray.pid} && tail --pid={stray.pid} -f /dev/null"


def start_command(facts: HostFacts) -> str:
    """What to type on a host whose etcd could simply be started."""
    unit, first, why = facts.unit, list[str](), list[str]()
    for stray in stray_processes(facts):  # it has the ports, and the data
        first.append(stop_advice(stray))
        why.append(f"{stray}, which is not {unit.runtime.unit}: it ends first")
    if facts.machine.kept_log and not unit.is_running:
        kept, log = facts.machine.kept_log, facts.conf.wal_dir
        segment, new = PurePosixPath(kept).name.rpartition(".")[0], f"{log}/requorum.tmp"
        originals = f"{PurePosixPath(kept).parent}/{segment}.*"  # a longer one would pass for what etcd has run on
        # The log may have a disk of its own: see PutLogBack.
        first.append(f"cp -a {kept} {new} && sync && mv -f {new} {log}/{segment} && sync && rm {originals}")
        why.append("a recovery had committed its log, for a cluster of one; beside its peers it starts as it was")
    runtime = unit.runtime
    if runtime.force_in_conf and facts.conf.forced:
        first.append(UNFORCE)
        why.append("a recovery would have forced it")
    if runtime.kind == "static-pod":
        return _how_to_start_pod(facts, first, why)
    force = (
        [path for path in unit.drop_ins if path == runtime.guard]
        if runtime.force_in_conf
        else [FORCE, FORCE_ENVIRONMENT]
    )
    away = [runtime.fence] * unit.fenced + force * unit.forced
    if away:
        first.append(f"rm -f {' '.join(away)} && systemctl daemon-reload")
        why.append("it is fenced by a recovery" if unit.fenced else "a recovery would have forced it")
    if unit.masked:
        first.append(f"systemctl unmask {runtime.short}")
        why.append("it is masked")
    if unit.file_state == "disabled" and not unit.is_running:
        first.append(f"systemctl enable {runtime.short}")
        why.append("it is disabled: no reboot would start it")
    if first:
        return f"{' && '.join(first)} && systemctl start {runtime.short} ({'; '.join(why)})"
    if unit.is_running:
        return f"{runtime.log_command} (it is {unit.state} and finds no leader; its log says why)"
    return f"systemctl start {runtime.short} (it is {unit.state}; {runtime.log_command} says why)"


def _how_to_start_pod(facts: HostFacts, first: list[str], why: list[str]) -> str:
    unit, runtime, probe = facts.unit, facts.unit.runtime, ""
    if unit.probed:
        probe = "; without a quorum its liveness probe kills it about every minute, then it waits for up to 5 minutes"
    if probe_needs_all_members(facts):
        probe += (
            ", and so it does while any member is away, where the image has etcdctl 3.3 or later: then run the same command "
            f"again while enough of them run, or take {PROBE} out by hand (move the file out of its folder, edit, move it back)"
        )
    if runtime.manifest != MANIFEST:
        first.append(f"mv {runtime.manifest} {MANIFEST}")
        why.append("it is fenced by a recovery" if unit.fenced else "its manifest was moved out")
    if runtime.node != "active":
        first.append(f"systemctl start {runtime.short}")
        why.append(f"{runtime.unit} is {runtime.node}, and it alone runs static pods")
    if first and facts.master is not None and facts.master.moved:
        first += facts.master.moved
        why.append("the master's own manifests were moved out, too")
    if first:
        return f"{' && '.join(first)} ({'; '.join(why)})"
    return f"{runtime.log_command} (it is {unit.state}{probe}; its log says why)"


def lacks_usable_data(facts: HostFacts) -> bool:
    """Nothing that a member has acknowledged can be read here: the data is gone, damaged, or an emptied host's own."""
    data = facts.data
    return data is None or data.empty or data.unwritten or bool(data.error)


def describe_unusable_data(facts: HostFacts) -> str:
    """Why what lies in a reached host's data directory is no member's data that counts."""
    if facts.data is None or facts.data.empty:
        logless, instead = "member" in facts.machine.data_entries, describe_other_data(facts)
        worth = f"its data is without a log ({facts.conf.wal_dir})" if logless else GONE
        return worth + (instead or ", and so worth nothing" * logless)
    if facts.data.unwritten:
        fresh = "nothing was ever written to the log there: an emptied host makes such a log when it starts"
        return fresh + describe_other_data(facts)
    return facts.data.error or "it holds another member's data"


def damaged_data_advice(facts: HostFacts, inventory: Inventory) -> str:
    """What to do about data that is damaged, or cannot be seen: it may hold what nobody else has; empty where it is none.

    Also where the operator has given the member up: then it counts as gone.
    """
    if facts.data is None or not facts.data.error or inventory.host(facts.name).lost:
        return ""
    return (
        f"{facts.name}: {facts.data.error}: do not start etcd on this data; mend it, or put back an undamaged disk of it; if "
        f"it is damaged for good, give the member up: `{facts.name}: {{…, lost: true}}`; it is then moved aside, and kept"
    )


def masked_unit_advice(facts: HostFacts) -> list[str]:
    """That systemd does not start etcd's unit, and the cure; empty where it does. Requorum's own fence is no mask."""
    runtime = facts.unit.runtime
    if runtime.astray:  # masked for good, by OpenShift's upgrade: the pod is to run, and `unworkable` says so
        return []
    return [f"{runtime.unit} is masked, and not by Requorum: systemctl unmask {runtime.short}"] * facts.unit.masked


def port_conflicts(facts: HostFacts) -> list[str]:
    """That somebody listens on etcd's ports while no etcd lives, and the cure; empty where nobody does."""
    taken = (
        sorted((facts.conf.client_ports | facts.conf.peer_ports) & facts.machine.ports) if not facts.processes else []
    )
    ports = " and ".join(map(str, taken))
    return [f"another process listens on port {ports}: find it (ss -ltnp) and stop it"] if taken else []


def start_obstacles(facts: HostFacts) -> list[str]:
    """What would keep etcd's unit from starting with the data and certificates that are here, each with its cure.

    Beside what keeps any host from being changed (`requorum.fitness.unfit`). Whether etcd runs now does not matter: it
    may have started before that, and is to be started again.
    """
    return [*masked_unit_advice(facts), *_foreign(facts), *port_conflicts(facts), *_untrusted(facts)]


def _foreign(facts: HostFacts) -> list[str]:
    loaded, path = facts.unit.load == "loaded", facts.machine.data_foreign
    as_root = facts.unit.runtime.astray or (loaded and facts.unit.user in ("", "root"))
    if not path or as_root:  # root may read whatever there is
        return []
    user = facts.unit.user if loaded else "its owner"
    return [f"{path} is not {user}'s to read and write: give it back (chown, chmod)"]


def _untrusted(facts: HostFacts) -> list[str]:
    now = datetime.fromtimestamp(facts.machine.clock, timezone.utc)
    return list(facts.certificates.problems(facts.conf, now))


def down_reasons(facts: HostFacts) -> list[str]:
    """What keeps etcd from running well here, each with its cure; empty where the facts do not say."""
    machine, conf, name = facts.machine, facts.conf, facts.name
    found = []
    if not machine.etcd_version and not facts.version_unknown:
        found.append(f"{name}: etcd is not installed, or does not run (etcd --version): install it as it was")
    if machine.data_free < FULL:
        found.append(
            f"{name}: the file system of {conf.data_dir} has {machine.data_free} bytes free: make room, without touching "
            "what etcd wrote there"
        )
    here = (*_foreign(facts), *quoted_values(facts), *port_conflicts(facts), *_untrusted(facts))
    found += [f"{name}: {problem}" for problem in here]
    return found + _peer_url_problems(facts)


def peer_url_mismatch(facts: HostFacts, own: Member | DbMember) -> str:
    """That the others know the member here at another URL than its etcd.conf says, with the cure, if that is wrong."""
    return (
        f"{PATH} advertises {', '.join(facts.conf.peer_urls) or 'no peer URL'}, and the other members know this one at "
        f"{', '.join(own.peer_urls)}: correct ETCD_INITIAL_ADVERTISE_PEER_URLS"
    )


def _peer_url_problems(facts: HostFacts) -> list[str]:
    data, conf, found = facts.data, facts.conf, []
    own = next((m for m in data.members if m.id == data.node_id), None) if data is not None else None
    if own is not None and own.peer_urls and not set(own.peer_urls) & set(conf.peer_urls):
        found.append(f"{facts.name}: {peer_url_mismatch(facts, own)}")
    listening = conf.get("ETCD_LISTEN_PEER_URLS")
    at = {urlsplit(url).hostname for url in listening.split(",")} if listening else set()
    wanted = own.peer_urls if own is not None and own.peer_urls else conf.peer_urls
    known = {urlsplit(url).hostname or "" for url in wanted}
    # Etcd listens at addresses only: where the others know it by a name, that leads to one of them.
    if at and all(map(is_address, known)) and not at & (known | {"0.0.0.0", "::"}):
        found.append(
            f"{facts.name}: ETCD_LISTEN_PEER_URLS in {PATH} is {listening}, and the other members know this one at "
            f"{', '.join(wanted)}: correct it"
        )
    return found


def hosts_with_alarm(answering: Sequence[HostFacts], kind: str) -> list[str]:
    """The hosts whose member reports an alarm of this kind."""
    return [f.name for f in answering if f.api.status and has_alarm(f, kind)]
