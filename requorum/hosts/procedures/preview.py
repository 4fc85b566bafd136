"""`--assume-lost`: show what a recovery would do if some hosts of a healthy cluster lost their data.

Invariant: only the diagnosis is assumed. The facts are those of the real hosts, and no action is even simulated.
"""

from collections.abc import Collection, Iterator
from dataclasses import replace

from requorum.common.shell import Value, assign
from requorum.common.text import plural
from requorum.etcd.storage.membership import quorum_of
from requorum.hosts.diagnosis.verdict.members import may_join
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.launchers.facts.runtime import SERVICE
from requorum.hosts.procedures.recovery import RecoveryProcedure
from requorum.hosts.recovery.run import Run
from requorum.inventory import Inventory
from requorum.run.diagnosis import Exercise
from requorum.run.loss import Loss
from requorum.run.verdict import Verdict

_POSSIBLE_LOSS = Loss("Writes that only the lost members have received may be missing afterwards.", extent="unknown")


def assume_outage(
    inventory: Inventory, healthy: HostDiagnosis, reached: Collection[str], verdict: Verdict, remaining: tuple[str, ...]
) -> HostDiagnosis:
    """Return the roles in an outage after which these members remain. The first of them is the survivor."""
    others = tuple(name for name in reached if name not in remaining)
    joiners = tuple(name for name in others if may_join(inventory, name))
    missing = tuple(name for name in inventory.host_names if name not in (*remaining, *joiners))
    roles = replace(healthy, survivor=remaining[0], members=remaining, others=others, joiners=joiners)
    return replace(roles, verdict=verdict, missing=missing)


def assume_loss(run: Run, lost: tuple[str, ...]) -> HostDiagnosis:
    """Return the diagnosis for a loss of these members' data. At least one member must be left."""
    healthy = run.current_diagnosis
    left = [name for name in healthy.members if name not in lost]
    left.sort(key=lambda name: name != (run.inventory.etcd.survivor or healthy.survivor))
    if len(left) >= quorum_of(len(healthy.members)):
        outage = assume_outage(run.inventory, healthy, run.reached, Verdict.DEGRADED, tuple(left))
        lost_ids = {run.reached[name].member_id for name in lost}
        removals = tuple(member for member in run.reached[left[0]].members if member.id in lost_ids)
        outage = replace(outage, removals=removals)
    else:
        outage = assume_outage(run.inventory, healthy, run.reached, Verdict.LOST, (left[0],))
        outage = replace(outage, possible_loss=_POSSIBLE_LOSS)
    meaning = f"The cluster has quorum. This plan assumes that the data of {', '.join(lost)} is lost."
    return replace(outage, meaning=meaning).with_plan(Exercise("preview", lost))


class Preview(RecoveryProcedure):
    """The procedure of a plan with `--assume-lost`."""

    def ending(self) -> tuple[str, list[str]]:
        lost = plural(len(self.run.request.assume_lost), "host")
        return "plan", [f"This is the procedure for a loss of {lost}. It approves no recovery.", "Nothing was changed."]


def list_variables(run: Run) -> Iterator[tuple[str, str]]:
    """Yield each member's host with the line that sets the variables of the steps' commands by hand."""
    diagnosis = run.current_diagnosis
    members = [facts for name, facts in run.reached.items() if name in (*diagnosis.members, *diagnosis.joiners)]
    shared: dict[str, Value] = {
        "BACKUP": run.inventory.backup.directory / "by-hand",
        "SURVIVOR": run.reached[diagnosis.survivor].conf.client_urls[0],
        "ALL": ",".join(facts.conf.client_urls[0] for facts in members),
        "MEMBERS": ",".join(f"{facts.conf.name}={url}" for facts in members for url in facts.conf.peer_urls),
    }
    for facts in members:
        conf = facts.conf
        own = assign(
            NAME=conf.name, PEER_URL=",".join(conf.peer_urls), CLIENT_URL=conf.client_urls[0], DATA_DIR=conf.data_dir
        )
        file = _find_environment_file(facts)
        yield facts.name, own + (assign(CONF=file) if file else "") + assign(**shared).rstrip()


def _find_environment_file(facts: HostFacts) -> str:
    """Return the file that the commands by hand edit; empty if those commands do not fit this host."""
    conf = facts.conf
    setting = conf.settings.get("initial-cluster")
    if setting is None or facts.unit.runtime.unit != SERVICE or conf.wal_dir != f"{conf.data_dir}/member/wal":
        return ""
    has_plain_line = any(
        line.startswith("ETCD_INITIAL_CLUSTER=") for line in conf.texts.get(setting.path, "").splitlines()
    )
    return setting.path if has_plain_line else ""
