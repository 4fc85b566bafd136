"""Etcd that is to stay down while others start: on hosts whose member has lost what it had acknowledged. Pure."""

from __future__ import annotations

from collections.abc import Iterable

from requorum.diagnosis.start_failures import describe_unusable_data, lacks_usable_data, stop_advice, stray_processes
from requorum.facts.host import HostFacts
from requorum.facts.runtime import ASIDE

ONLY_THEN = "only then start all of the following, in this order: whose log ends highest comes first"

_NEVER_DISABLED = ("static", "generated")
"""Without an [Install] section; something else may start such a unit, and `systemctl disable` says that it has no effect."""


_END_POD = "sleep 30 && pkill -x etcd"
"""By then the node service has ended the pod whose manifest is gone; it ends none while it has heard from no API since its own
start, or does not run, and starts none again."""


def stays_stopped(facts: HostFacts) -> bool:
    """No etcd lives here, and no reboot starts one: by Requorum's fence, or by whatever an operator has typed."""
    unit = facts.unit
    if facts.processes or unit.is_running:
        return False
    if unit.fence_active or unit.masked or unit.load == "not-found":
        return True
    return not unit.runtime.runs_at_boot if unit.runtime.kind == "static-pod" else unit.file_state == "disabled"


def keep_stopped_command(facts: HostFacts) -> str:
    """What to type on a host so that its etcd stops, and no reboot starts it."""
    runtime = facts.unit.runtime
    if runtime.kind != "static-pod":
        return _keep_unit_down(facts)
    if not runtime.runs_at_boot:  # moved out, and nobody has ended it
        return _END_POD
    return f"mkdir -p {ASIDE.rpartition('/')[0]} && mv --backup=numbered -T {runtime.manifest} {ASIDE} && {_END_POD}"


def _keep_unit_down(facts: HostFacts) -> str:
    unit, short = facts.unit, facts.unit.runtime.short
    if unit.load == "not-found":  # its file is gone; whoever was started by hand is of no unit
        return f"systemctl stop {short}" if unit.is_running else f"kill {' '.join(str(p.pid) for p in facts.processes)}"
    command = f"systemctl mask --now {short}"
    if unit.masked:
        command = f"systemctl stop {short}"
    elif unit.file_state not in _NEVER_DISABLED:
        command = f"systemctl disable --now {short}"
    elif unit.fragment.startswith("/etc/systemd/system/"):  # there systemd masks nothing: "File exists"
        command = f"systemctl stop {short} && mv {unit.fragment} /root/ && systemctl daemon-reload"
    return " && ".join((command, *map(stop_advice, stray_processes(facts))))  # which the unit does not end


def emptied_voters_advice(voters: Iterable[HostFacts]) -> tuple[str, ...]:
    """Which hosts of voters are to be kept down before any other is started or brought up: the data there is gone.

    Such a voter does not know what it has acknowledged. It votes for whoever starts first, also for one that lacks what
    it once held together with another; their quorum then overwrites that.
    """
    return tuple(
        f"{facts.name}: {keep_stopped_command(facts)} ({describe_unusable_data(facts)}: its member votes for whoever starts first, and what only the "
        "others hold is overwritten then)"
        for facts in voters
        if lacks_usable_data(facts) and not stays_stopped(facts)
    )


def stale_members_advice(old: Iterable[HostFacts]) -> tuple[str, ...]:
    """What to type on the hosts of removed members, where no run may fence them yet."""
    return tuple(
        f"{facts.name}: {keep_stopped_command(facts)} (before anything else: its member was removed, and with others of its kind it "
        "makes the old quorum)"
        for facts in old
        if not stays_stopped(facts)
    )
