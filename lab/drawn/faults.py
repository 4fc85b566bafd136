"""Build a drawn situation on a lab, and record which host has which acknowledged keys."""

import contextlib
import shutil
from pathlib import Path

from lab import machine, wait
from lab.drawn.judge import Keys, Written
from lab.drawn.members import OLD_KEYS, PASSWORD, PREFIX, Members
from lab.drawn.outside import cause_on
from lab.drawn.situation import FORCED, NOT_SERVING, OUTSIDE, RESTORED, WITH_KEYS
from lab.errors import LabError
from lab.parallel import in_parallel
from lab.spec import Host

_SNAPSHOT = "/root/by-hand.db"
_DAMAGE = {
    "empty": "rm -r member",
    "bootstrapped": "rm -r member",
    "no-db": "rm member/snap/db",
    "no-wal": "rm -r member/wal",
    "no-snap": "rm member/snap/*.snap",
    "zero-db": ": > member/snap/db",
    "short-db": "truncate -s 12288 member/snap/db",
    "no-meta": "dd if=/dev/zero of=member/snap/db bs=4096 count=2 conv=notrunc",
    "wal-crc": "IFS=: read -r file at _ < <(grep -Habo /late-1 member/wal/*.wal) && "
    "printf X | dd of=$file bs=1 seek=$at conv=notrunc",
    "root-owned": "chown -R root: member",
}
"""Commands that run in the data directory of a stopped member."""


def build(members: Members, scratch: Path) -> Written:
    """Run the cluster, write to it and cause its faults. `scratch` is an empty directory on this machine."""
    return _Builder(members, scratch).build()


def unblock(members: Members) -> None:
    """Open the blocked peer ports, and let the members find each other."""
    for host in members.having("blocked"):
        _filter_peer_port(members, host, "del")
    _settle(members, members.without("off", "stopped", "frozen"), within=20)


def remove_outside_cause(members: Members) -> None:
    """Remove the outside cause, and leave it to the service manager or to Requorum to start etcd."""
    fault = members.situation.outside_cause
    in_parallel(lambda host: members.lab.run(host, cause_on(host, fault).remove), members.having(fault))


def _filter_peer_port(members: Members, host: Host, verb: str) -> None:
    for end in ("sport", "dport"):  # a routing rule stands in for a firewall
        members.lab.run(host, f"ip rule {verb} ipproto 6 {end} 2380 blackhole")


def _settle(members: Members, hosts: list[Host], within: float) -> None:
    """Wait until the members that run have a leader, or have lost it if they are too few.

    Some faults prevent an election even among enough members, so reaching the deadline is no error.
    """
    alone = members.having(*FORCED, "restored", "bootstrapped")

    def is_settled() -> bool:
        running = [host for host in hosts if machine.listens(members.lab.record, host, 2380)]
        has_quorum = sum(host in members.voters and host not in alone for host in running) >= members.situation.quorum
        return all(in_parallel(lambda host: members.has_leader(host) == (has_quorum or host in alone), running))

    with contextlib.suppress(LabError):
        wait.until(is_settled, "the members have settled", within, every=0.4)


class _Builder:
    def __init__(self, members: Members, scratch: Path) -> None:
        self.members, self.lab, self.situation, self.scratch = members, members.lab, members.situation, scratch
        self.keeper = (members.having(*WITH_KEYS) or self.lab.hosts)[0]
        self.held = {host: dict(OLD_KEYS) for host in self.lab.hosts}

    def build(self) -> Written:
        members, situation = self.members, self.situation
        members.set_former_addresses("add")
        members.mature()
        in_parallel(self._start_cluster, self.lab.hosts)
        members.wait_for_leader(self.lab.hosts)
        if situation.has_auth and not situation.spec.past:
            for command in (f"user add root:{PASSWORD}", "role add root", "user grant-role root root", "auth enable"):
                members.ask(self.keeper, command)
            members.log_in()
        acknowledged = self._serve()
        member_ids = members.list_ids(self.keeper) if situation.outside_cause else {}

        untouched = [] if situation.setting else members.having("ok", "frozen", "corrupt")
        in_parallel(members.stop, [host for host in self.lab.hosts if host not in untouched])
        if members.having("forced-written") and len(set(untouched) & set(members.voters)) >= situation.quorum:
            acknowledged |= self._write("majority", untouched)
        members.set_former_addresses("del")
        self._exchange_data()
        in_parallel(self._damage, self.lab.hosts)
        self.lab.power_off(*members.having("off"))

        in_parallel(self._start_again, [host for host in members.having("frozen") if host not in untouched])
        for host in members.having("frozen"):
            self.lab.run(host, f"systemctl kill --signal STOP {host.layout.unit}")
        started = [host for host in members.without("off", "stopped", "frozen") if host not in untouched]
        without_wal = members.having("no-wal")
        if situation.spec.past and members.having("lagging") and members.having(*WITH_KEYS) == without_wal:
            # Only their databases have the last keys. If they started, the lagging member's snapshot would replace those.
            started = [host for host in started if host not in without_wal]
        in_parallel(self._start_again, started)
        _settle(members, members.without("off", "stopped", "frozen", "blocked", *OUTSIDE), within=8)
        in_parallel(self._verify_not_serving, members.having(*NOT_SERVING))
        for host in members.having("empty", "bootstrapped"):
            self.held[host] = {}
        return Written(acknowledged, {host.short: keys for host, keys in self.held.items()}, member_ids)

    def _verify_not_serving(self, host: Host) -> None:
        wait.until(lambda: self.members.is_running(host), f"etcd runs on {host.short}", 30, every=0.2)
        if self.members.is_serving(host):
            raise LabError(f"etcd on {host.short} serves in spite of the fault {self.situation.outside_cause}")

    def _start_cluster(self, host: Host) -> None:
        members, situation = self.members, self.situation
        if situation.is_full:
            members.configure(host, {"quota-backend-bytes": str(8 * 2**20)})
        if host not in members.voters or situation.setting == "name and address":
            members.configure(host, {"initial-cluster-state": "existing"})
        if situation.setting:
            members.start_by_hand(host)
        else:
            members.start(host)

    def _write(self, label: str, hosts: list[Host]) -> Keys:
        """Write keys through the first of `hosts`, and wait until they all have them."""
        keys = {f"{PREFIX}{label}-{number}": f"{label} {number}" for number in range(4)}
        for key, value in keys.items():
            self.members.ask(hosts[0], f"put {key} '{value}'")
        self.members.wait_stored(hosts, max(keys))
        for host in hosts:
            self.held[host] |= keys
        return keys

    def _serve(self) -> Keys:
        """Do all that needs a quorum, and return the acknowledged keys."""
        members, lab = self.members, self.lab
        early = OLD_KEYS | self._write("early", list(lab.hosts))
        if not self.situation.is_all_restored:
            self._hand_out_snapshot()
        for host in members.having("reverted"):
            lab.run(host, f"systemctl kill --signal STOP {host.layout.unit}")
            members.copy_out(host, self.scratch / host.short)
            lab.run(host, f"systemctl kill --signal CONT {host.layout.unit}")
        for host in members.having("removed"):
            member = self._member_id(host)
            members.stop(host)
            members.ask(self.keeper, f"member remove {member:x}")
        for host in members.having("lagging"):
            members.stop(host)
        late = self._write("late", members.without("lagging", "removed"))
        if self.situation.is_all_restored:
            self._hand_out_snapshot()
        else:
            self.held |= {host: dict(early) for host in members.having("reverted", *RESTORED)}
        self._raise_alarms()
        return early | late

    def _member_id(self, host: Host) -> int:
        return self.members.list_ids(self.keeper)[host.peer_url]

    def _hand_out_snapshot(self) -> None:
        members = self.members
        if hosts := members.having(*RESTORED):
            members.ask(self.keeper, f"snapshot save {_SNAPSHOT}")
            snapshot = shutil.move(members.path(self.keeper, _SNAPSHOT), self.scratch / "snapshot")
            for host in hosts:
                shutil.copyfile(snapshot, members.path(host, _SNAPSHOT))

    def _raise_alarms(self) -> None:
        members, lab = self.members, self.lab
        for host in members.having("corrupt"):
            members.stop(host)
            lab.run(host, f"LC_ALL=C sed -i s/amount=10/amount=90/g {members.data}/member/snap/db")
            members.start(host)
            members.ask(host, f"get {PREFIX}old-10 | grep amount=90")
        if self.situation.is_full:
            put = f"printf %0400000d 0 | {members.etcdctl(self.keeper)} put /status"
            lab.run(self.keeper, f"until {put} 2>&1 | grep 'space exceeded'; do :; done")
            members.ask(self.keeper, "alarm list | grep NOSPACE")
        for host in members.having("corrupt"):
            with contextlib.closing(lab.client(self.keeper)) as client:
                client.raise_alarm("CORRUPT", self._member_id(host))

    def _exchange_data(self) -> None:
        members = self.members
        swapped = members.having("swapped")
        sources = dict(zip(swapped, reversed(swapped), strict=True)) | dict.fromkeys(
            members.having("clone"), self.keeper
        )
        for host, source in sources.items():
            members.copy_out(source, self.scratch / host.short)
        self.held |= {host: dict(self.held[source]) for host, source in sources.items()}
        for host in (*sources, *members.having("reverted")):
            members.copy_in(self.scratch / host.short, host)

    def _damage(self, host: Host) -> None:
        members, fault = self.members, self.situation.faults[host.index]
        if fault in _DAMAGE:
            self.lab.run(host, f"cd {members.data} && {_DAMAGE[fault]}")
        if fault == "bootstrapped":
            alone = f"{host.etcd_name}={host.peer_url}"
            members.configure(host, {"initial-cluster": alone, "initial-cluster-state": "new"})
        elif fault == "forced":
            members.configure(host, {"force-new-cluster": "true"})
        elif fault in FORCED:
            members.start_by_hand(host, {"force-new-cluster": "true"})
            members.wait_for_leader([host])
            if fault == "forced-written":
                self._write(host.short, [host])
            members.stop(host)
        elif fault in RESTORED:
            restore = f"{self.lab.runtime_of(host).etcdctl} snapshot restore {_SNAPSHOT} --data-dir /root/restored"
            if fault == "restored-named":
                cluster = ",".join(f"{peer.etcd_name}={peer.peer_url}" for peer in self.lab.hosts)
                restore += f" --name {host.etcd_name} --initial-advertise-peer-urls {host.peer_url}"
                restore += f" --initial-cluster {cluster} --initial-cluster-token {members.token}"
            self.lab.run(host, restore)
            members.copy_in(members.path(host, "/root/restored/member"), host)
            self.lab.run(host, f"rm -r /root/restored {_SNAPSHOT}")
        elif fault == "blocked":
            _filter_peer_port(members, host, "add")
        elif fault in OUTSIDE:
            self.lab.run(host, cause_on(host, fault).create)

    def _start_again(self, host: Host) -> None:
        """Start the service, and wait until etcd listens or has exited."""
        self.members.start(host)
        if (fault := self.situation.faults[host.index]) in OUTSIDE:
            sign = cause_on(host, fault).sign
            wait.until(lambda: sign in self.members.read_log(host), f"{fault} ends etcd on {host.short}", 30, 0.3)
            return
        show = f"systemctl show --property=Job,MainPID,NRestarts {host.layout.unit}"

        def has_started() -> bool:
            if machine.listens(self.lab.record, host, 2380):
                return True
            shown = set(self.lab.run(host, show).stdout.split())
            return {"Job=", "MainPID=0"} <= shown or "NRestarts=0" not in shown

        wait.until(has_started, f"etcd on {host.short} listens or has exited", 30, every=0.2)
