"""Ask etcd whether a member's data is at fault, by starting a copy of it in the sandbox.

Invariant: a failure counts against the data only if etcd gives a reason that is not about the host, the files did not
change while they were copied, the binary is of the data's release, and it starts on an empty directory. Any other failure
proves nothing.
"""

from collections.abc import Sequence
from dataclasses import replace

from requorum.common.shell import call, quote, shell_script
from requorum.common.threads import map_concurrently
from requorum.etcd.storage.data_dir import Trial
from requorum.etcd.versions import release_of, shown
from requorum.hosts.changes import sandbox
from requorum.hosts.diagnosis.preflight.capacity import database_bytes, seconds_to_load
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.launchers.facts.runtime import TOOL
from requorum.hosts.survey.surveyor import Surveyor
from requorum.offline.logs.errors import parse_copy_crash
from requorum.remote import RemoteError, Result
from requorum.remote.watch import with_watch


def start_copies(surveyor: Surveyor, members: Sequence[HostFacts]) -> dict[str, HostFacts]:
    """Return the members' facts with the result of a trial, which later surveys add too. The hosts must be locked."""

    def with_trial(facts: HostFacts) -> HostFacts:
        data = facts.data
        if data is None or data.crash or data.error:
            return facts
        surveyor.trials[facts.name, data.node_id] = data.trial or _try_copy(surveyor, facts)
        return replace(facts, data=surveyor.with_trial(facts.name, data))

    return {facts.name: facts for facts in map_concurrently(with_trial, members)}


def _try_copy(surveyor: Surveyor, facts: HostFacts) -> Trial:
    def start(fill: str) -> Result:
        script, seconds = _script(facts, surveyor.backup_directory, fill), 900 + seconds_to_load(facts)
        return surveyor.remotes[facts.name].run(script, seconds=seconds, change=True)  # not recorded: etcd may log keys

    try:
        result = start(_copy_data(facts))
        _, has_exited, log = result.stderr.partition(sandbox.ENDED)
        if result.exit == 0:
            return Trial(has_started=True)
        if not has_exited:
            return Trial(obstacle=result.stderr.strip().rpartition("\n")[2].partition(" Rerun.")[0])
        if (crash := parse_copy_crash(log)) is None:
            return Trial(obstacle="the sandbox etcd ended without blaming the data")
        db, own = facts.data.db if facts.data else None, release_of(facts.machine.etcd_version)
        if (last := release_of(db.cluster_version if db else "")) and last != own:
            return Trial(obstacle=f"etcd {shown(own)} may reject it only because it is the data of etcd {shown(last)}")
        if start('rm -r "$scratch/data/member"').exit != 0:
            return Trial(obstacle="this etcd does not start on an empty directory either")
        return Trial(crash=crash)
    except RemoteError as error:
        return Trial(obstacle=error.found)


def _copy_data(facts: HostFacts) -> str:
    """Return shell code that fills the sandbox with a copy of the member's data, if the host has room for it."""
    snap = quote(facts.conf.snap_dir)
    wal = quote(facts.conf.wal_dir)
    lines = [
        sandbox.require_room(f"$(du -scbL {snap} {wal} | tail -n 1 | cut -f 1)", database_bytes(facts)),
        f"copy_for_trial() {{\n{sandbox.copy(snap, wal)}\n}}",
        call("copy_unchanging_data", facts.conf.snap_dir, facts.conf.wal_dir) + " || return 1",
    ]
    return "\n".join(lines)


def _script(facts: HostFacts, directory: str, fill: str) -> str:
    """Return the script that starts etcd on what `fill` leaves in the sandbox. It removes the directories that it creates."""
    # Hosts may share the directory. A recovery refuses that, but only after this trial.
    scratch = quote(f"{directory}/etcd-scratch-trial-{facts.name}")
    owner = quote(f"{facts.conf.data_dir}/.")
    lines = [
        TOOL + sandbox.SAME + sandbox.STOP + sandbox.INSIDE,
        shell_script("hosts/procedures/start/trial.sh"),
        # This is a subshell, so that the sandbox is removed before the directories above it.
        "try_copy() (",
        sandbox.prepare(scratch, owner, facts.machine.etcd_version, seconds_to_load(facts)),
        fill,
        sandbox.answer("--force-new-cluster=false", syncs=False),
        ")",
        call("run_start_trial", directory),
    ]
    return with_watch("\n".join(lines))
