"""Faults that keep a joiner's etcd from starting after its member has been added."""

from collections.abc import Callable
from dataclasses import dataclass

from lab import Lab
from tests.rehearsal.helpers.hazards import firewall, put
from tests.rehearsal.helpers.meetings import remove_firewall

JOINER = "etcd-1"
DATA = "/var/lib/etcd"
FILLED = f"{DATA}/openshift-backup-full"
KILLER = "/etc/systemd/system/etcd.service.d/killer.conf"

BAD_BINARY = """#!/bin/sh
case "$1" in --version|version) exec /usr/bin/etcd.good "$@";; esac
echo 'etcd: cannot start' >&2; exit 1
"""


@dataclass(frozen=True)
class Cause:
    """A reason why the joiner's etcd does not start."""

    act: Callable[[Lab], object]
    """Injects the fault, right before the start."""
    mend: Callable[[Lab], object]
    """Removes the fault."""
    before: Callable[[Lab], object] = lambda lab: None
    """Prepares the host, before the run."""
    says: tuple[str, ...] = ()
    """Phrases that the run's output must contain."""
    data: bool = False
    """Whether etcd gets far enough to create its database."""
    situation: str = ""
    """What `explain` must name first for the joiner's log."""


def break_binary(lab: Lab) -> None:
    """Replace the joiner's etcd with a script that reports its version but does not start."""
    lab.run(JOINER, "systemctl stop etcd; cp -a /usr/bin/etcd /usr/bin/etcd.good; rm /usr/bin/etcd")
    put(lab, JOINER, "/usr/bin/etcd", BAD_BINARY, mode="0755")


def restore_etcd_binary(lab: Lab) -> None:
    """Restore the joiner's etcd binary."""
    lab.run(JOINER, "mv /usr/bin/etcd.good /usr/bin/etcd")


def _small_disk(lab: Lab) -> None:
    lab.run(JOINER, f"systemctl stop etcd; mount -t tmpfs -o size=256m,mode=700 tmpfs {DATA} && chown etcd: {DATA}")


def _fill(lab: Lab) -> None:
    lab.run(JOINER, f"head -c 1G /dev/zero > {FILLED}; true")


def _free_space(lab: Lab) -> None:
    lab.run(JOINER, f"rm {FILLED}")


def _cut_off(lab: Lab) -> None:
    firewall(lab, JOINER, both_ways=True)


def _kill_starts(lab: Lab) -> None:
    """Kill etcd after every start. A voter responds between two kills, so a quorum of two comes and goes."""
    put(lab, JOINER, KILLER, "[Service]\nTimeoutStartSec=3\nExecStartPost=/bin/kill -9 $MAINPID\n")
    lab.run(JOINER, "systemctl daemon-reload")


def _stop_killing(lab: Lab) -> None:
    lab.run(JOINER, f"rm {KILLER} && systemctl daemon-reload")


CAUSES = {
    "bad binary": Cause(break_binary, restore_etcd_binary, says=("etcd: cannot start",)),
    "no room on its disk": Cause(
        _fill, _free_space, _small_disk, says=("no space left on device",), situation="disk-full"
    ),
    "the network is cut": Cause(_cut_off, lambda lab: remove_firewall(lab, JOINER), data=True),
}
EACH_START_KILLED = Cause(_kill_starts, _stop_killing, data=True)
