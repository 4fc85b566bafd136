"""The repairs for a full quota: free space in the database and, with `--quota`, raise the quota.

The alarm is disarmed only once every member's database is below its quota. Otherwise the next write would raise it again.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import replace

from requorum.common import invocation
from requorum.common.decisions import Decisions
from requorum.common.problems import Problem
from requorum.common.text import size as readable
from requorum.etcd.alarms import can_keep_history, has_room
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.usage import Usage
from requorum.hosts.diagnosis.assessment.capabilities import FREE_SPACE, REPLACE
from requorum.hosts.diagnosis.preflight.capacity import (
    QUOTA,
    advise_quota,
    check_quota,
    configured_quota,
    database_bytes,
    has_quota_flag,
    is_out_of_space,
    running_quota,
)
from requorum.hosts.diagnosis.verdict.members import may_join
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.operations.backup import BackupPaths
from requorum.hosts.procedures.quota import operations, rules
from requorum.hosts.procedures.quota.facts import (
    has_started_since_edit,
    measure_backup,
    measure_usage,
    read_compact_revision,
)
from requorum.hosts.procedures.repair import Repair
from requorum.hosts.procedures.restart_order import Moment, can_spare_a_member, can_wait_for_joins
from requorum.hosts.procedures.settings import SettingRepair
from requorum.hosts.recovery.roles import Role, Roles
from requorum.hosts.recovery.run import Run
from requorum.remote import RemoteError
from requorum.run.change import Change
from requorum.run.description import Item
from requorum.run.diagnosis import RepairWork
from requorum.run.performance.findings import Relief
from requorum.run.performance.procedure import PAUSE_WARNING
from requorum.run.verdict import Verdict
lazy from requorum.offline.salvage.inspection.space import advise_on_writers

# The keys and values of the details that the repairs record in the marker. A resumed run reads them.
_COMPACTED = "compacted on "
"""With a host's name, the key of its compact revision before the repair."""
_ORIGINAL = "quota on "
"""With a host's name, the key of its quota before the repair."""
_CAUSE = "cause"
"""The key of the state in which the repair began: "full", or one of the next two values."""
_LEFTOVER = "leftover"
"""The alarm had outlasted its cause."""
_NEARLY_FULL = "nearly-full"
"""No alarm was raised yet."""
_LEFTOVER_ALARM = "The NOSPACE alarm is still raised, although the database is well below its quota now"


class _Usages(dict[str, Usage]):
    """The measurements of a run, by host."""


class FreeSpace(Repair):
    """Compact the history, defragment the members and disarm the NOSPACE alarm."""

    is_maintenance = True
    name, title = FREE_SPACE, "Free space"
    corrects = ("quota-too-small",)

    def find(self) -> Collection[str]:
        """Return every member if one is out of space, because the alarm stops them all."""
        if self._has_alarm or self._is_offered:
            return [facts.name for facts in _possible_members(self.run)]
        return ()

    @property
    def _has_alarm(self) -> bool:
        return any(map(is_out_of_space, self.run.reached.values()))

    @property
    def _is_offered(self) -> bool:
        """The database is nearly full, and only a compaction makes room."""
        return (self.run.local_state.get(Relief) or Relief()).compacts

    @property
    def is_early(self) -> bool:
        """The repair has begun before the alarm, and that is still not raised."""
        return (_CAUSE, _NEARLY_FULL) in self.work.details and not self._has_alarm

    def find_postponed(self, diagnosis: HostDiagnosis) -> Collection[str]:
        """Return every host if the repair is early and a member has failed since. No other may be taken away then."""
        is_whole = diagnosis.verdict is Verdict.UNFINISHED and not (diagnosis.to_start or diagnosis.joiners)
        return self.work.hosts if self.is_early and not is_whole else ()

    def findings(self) -> Iterator[Problem]:
        """Yield the alarm, unless an interrupted run has disarmed it."""
        if not self.find():
            return
        if self.only_disarms(self.run):
            yield Problem("alarm-nospace", "", f"{_LEFTOVER_ALARM}. etcd refuses every write until it is disarmed.")
        else:
            yield Problem(
                "alarm-nospace", "", "The database has reached its quota (NOSPACE), so etcd refuses every write."
            )

    def diagnose(self, diagnosis: HostDiagnosis) -> HostDiagnosis:
        """Add the repair, unless only data that is going to be replaced is out of space."""
        kept = rules.kept_members(diagnosis, self.run.reached)
        kept_have_space = bool(kept) and not any(map(is_out_of_space, kept))
        if kept_have_space and not self._recorded() and not self._is_offered:
            return diagnosis
        return super().diagnose(diagnosis)

    def details(self) -> Mapping[str, str]:
        """Return the alarm's cause, and how far each database was compacted before the repair."""
        revisions = {name: self._compacted(name) for name, facts in self.run.reached.items() if facts.has_data}
        details = {_COMPACTED + name: str(revision) for name, revision in revisions.items() if revision is not None}
        if self._is_offered:
            return {**details, _CAUSE: _NEARLY_FULL}
        members = _possible_members(self.run)
        is_leftover = _have_room(members) and all(map(self._is_quota_known, members))
        return {**details, _CAUSE: _LEFTOVER if is_leftover else "full"}

    def _is_quota_known(self, facts: HostFacts) -> bool:
        """A process does not show what it has read from a YAML file, which may have had a smaller quota then."""
        if not facts.api.is_healthy or running_quota(facts) is not None:
            return True
        return has_started_since_edit(self.run.remotes[facts.name], facts)

    @classmethod
    def only_disarms(cls, roles: Roles | Run) -> bool:
        """Return whether the alarm has outlasted its cause, as after the quota was raised by hand. No history is dropped."""
        works = [work for work in roles.diagnosis.repairs if work.name == cls.name] if roles.diagnosis else []
        if not works or (_CAUSE, _LEFTOVER) not in works[0].details:
            return False
        return _have_room([facts for name, facts in roles.reached.items() if name in works[0].hosts])

    @property
    def no_return(self) -> str:  # type: ignore[override]
        return "disarming the alarm" if self.only_disarms(self.run) else "compacting the history"

    @property
    def no_return_steps(self) -> tuple[str, ...]:  # type: ignore[override]
        return ("test_disarm_nospace",) if self.only_disarms(self.run) else ("test_compact",)

    def is_past_no_return(self) -> bool:
        """Return whether the alarm is gone, or a database is compacted further than any was at first."""
        before = _numbers(self, _COMPACTED)
        if not before or not (self.find() or self.is_early):
            return True
        now = (self._compacted(name) for name in before if name in self.run.reached)
        return any(revision is None or revision > max(before.values()) for revision in now)

    def _compacted(self, name: str) -> int | None:
        return read_compact_revision(self.run.remotes[name], self.run.reached[name])

    def describe(self) -> str:
        if not self.members:
            return "Space has been freed already. The members will be verified."
        if self.only_disarms(self.run):
            return f"{_LEFTOVER_ALARM}. After the backup, it will be disarmed. The history is kept."
        if self.is_early:
            return (
                "A compaction will drop all old revisions. Every key keeps its current value. "
                "The members will be defragmented one at a time, the leader last."
            )
        return (
            "The database has reached its quota (NOSPACE). After the backup, a compaction will drop all old revisions. "
            "Every key keeps its current value. The members will be defragmented one at a time, the leader last, "
            "and the alarm will be disarmed."
        )

    def consequences(self) -> Iterator[Item]:
        yield from super().consequences()
        if self.is_early and self.members and not can_spare_a_member(self.run, Moment.AT_ONCE):
            yield PAUSE_WARNING

    def conclude(self, diagnosis: HostDiagnosis) -> HostDiagnosis:
        """Refuse if the live data fills the quota or a disk. If it is not measured, the disks must hold the whole file."""
        diagnosis = super().conclude(diagnosis)
        source = self.run.reached.get(diagnosis.survivor)
        if diagnosis.rollback or source is None:
            return diagnosis
        if not self.members or self.only_disarms(self.run):
            return diagnosis  # No member is defragmented.
        tightest, quota = _smallest_quota(self.run)
        size = database_bytes(source)
        if size > quota // 2:
            try:
                usage = self._usage(source)
            except (DataError, OSError, RemoteError, ValueError) as error:
                diagnosis = replace(
                    diagnosis, proof=(*diagnosis.proof, f"The live data could not be measured: {error}")
                )
            else:
                diagnosis, size = diagnosis.refused(rules.check_live_data_fits(usage, tightest, quota)), usage.size
        problems: list[Problem] = []
        for name in self.members:
            problems += rules.check_room_to_defragment(self.run.reached[name], size, is_survivor=name == source.name)
        return diagnosis.refused(problems)

    def obstacles(self, diagnosis: HostDiagnosis) -> Iterable[Problem]:
        """Return a quota that is too small for a database that this run does not shrink."""
        return _check_unshrunk_database(self.run)

    def _usage(self, source: HostFacts) -> Usage:
        """Measure once per run, because it reads every key. The data cannot grow while the cluster refuses writes."""
        usages = self.run.resource(_Usages, lambda _: _Usages())
        if source.name not in usages:
            usages[source.name] = measure_usage(self.run.remotes[source.name], source)
        return usages[source.name]

    @classmethod
    def select(cls, roles: Roles | Run) -> list[str]:
        """Return the members whose space is still to be freed. NOSPACE may have been disarmed with CORRUPT."""
        diagnosis = roles.diagnosis
        if diagnosis is None:
            return []
        repairs = {work.name for work in diagnosis.repairs}
        if cls.name not in repairs:
            return []
        kept = rules.kept_members(diagnosis, roles.reached)
        is_early = any((_CAUSE, _NEARLY_FULL) in work.details for work in diagnosis.repairs)
        is_full = any(map(is_out_of_space, kept)) or bool(diagnosis.to_defragment)
        if not is_full and (is_early or REPLACE in repairs):
            is_full = rules.needs_space_without_alarm(kept, is_early=is_early)
        return [facts.name for facts in kept] if is_full else []

    @property
    def members(self) -> list[str]:
        return self.select(self.run)

    def describe_largest_keys(self, host: str, backup: BackupPaths) -> str:
        """Return the task that names what has filled the quota. A failure to find that out does not stop the repair."""
        try:
            return advise_on_writers(measure_backup(self.run.remotes[host], backup))
        except RemoteError as error:
            reason = error.found
        except (DataError, OSError) as error:
            reason = str(error)
        return (
            "Run `requorum inspect` on the backup to see which keys have filled the quota. "
            f"They could not be read from {host}: {reason}"
        )

    def check_below_quota(self, current: HostFacts) -> list[Problem]:
        """Return a problem if this member would raise the alarm again. Its status and settings must be current."""
        return rules.check_file_fits(database_bytes(current), current, rules.effective_quota(current))


class RaiseQuota(SettingRepair):
    """Give every member at least the quota that `--quota` asks for."""

    name, title = "quota", "Raise the quota"
    no_return, no_return_steps = "editing the first quota", ("test_set_new_member_quota", "test_raise_quota")
    corrects = ("quota-too-small",)

    @property
    def quota(self) -> int:
        """The value of `--quota`; 0 if there is none. The details have it even if the survivor's marker is gone."""
        return self.run.inventory.decisions.quota or int(_numbers(self, "").get("quota", 0))

    def find(self) -> Collection[str]:
        """Return the hosts that have a smaller quota."""
        return [facts.name for facts in _possible_members(self.run) if self.quota and self.is_pending_on(facts)]

    def is_pending_on(self, facts: HostFacts) -> bool:
        """Return whether a host's settings or its running member have a smaller quota, or may have.

        A process does not show what it has read from a YAML file. Under the alarm, that may be an older value.
        """
        is_in_doubt = facts.api.is_healthy and running_quota(facts) is None and is_out_of_space(facts)
        return is_in_doubt or not self.is_in_effect(facts)

    def is_in_effect(self, facts: HostFacts) -> bool:
        """Return whether a host has the quota in its settings and, as far as that can be seen, in its running member."""
        return rules.effective_quota(facts) >= self.quota

    def details(self) -> Mapping[str, str]:
        """Return the original quotas and the new one."""
        original = {_ORIGINAL + name: str(configured_quota(facts)) for name, facts in self.run.reached.items()}
        return {**original, "quota": str(self.quota)}

    def is_past_no_return(self) -> bool:
        """Return whether a quota has been edited. The database may have outgrown the original one since."""
        reached = self.run.reached
        original = _numbers(self, _ORIGINAL)
        return any(configured_quota(reached[name]) != quota for name, quota in original.items() if name in reached)

    @classmethod
    def is_better_after_joins(cls, roles: Roles | Run) -> bool:
        """Return whether the quorum can spare a member only once the other hosts have joined."""
        return can_wait_for_joins(roles) and not can_spare_a_member(roles, Moment.AFTER_REMOVALS)

    def edit(self, facts: HostFacts) -> list[Change]:
        return operations.raise_quota(facts, self.quota)

    def can_postpone_restart(self, current: HostFacts) -> bool:
        """Return whether a defragmented member keeps its old quota during the joins.

        It needs room under that quota, because a learner is verified with a write before it is promoted.
        """
        quota = running_quota(current)
        fits = quota is not None and has_room(database_bytes(current), rules.effective_quota(current))
        return fits and self.is_better_after_joins(self.run)

    def describe(self) -> str:
        if not FreeSpace(self.run).members:
            pause = self._describe_pause(Moment.AFTER_JOINS)
        elif self.is_better_after_joins(self.run):
            pause = (
                " The other hosts will join first, if the old quota is known to have room after the compaction. "
                "Otherwise reads and writes will pause during each restart."
            )
        else:
            pause = self._describe_pause(Moment.AFTER_REMOVALS)
        return (
            f"{QUOTA} will be raised to {self.quota} ({readable(self.quota)}). "
            f"Running members will be restarted one at a time.{pause}{self._describe_api_servers()}"
        )

    def obstacles(self, diagnosis: HostDiagnosis) -> Iterator[Problem]:
        """Yield the hosts whose quota cannot be edited, and a quota that is still too small."""
        for facts in (self.run.reached[name] for name in self.work.hosts):
            if reason := self._why_not_editable(facts):
                remedy = advise_quota(facts, self.quota)
                yield Problem("quota-not-editable", facts.name, f"Its quota cannot be edited: {reason}", remedy)
        yield from _check_unshrunk_database(self.run)

    def find_optional(self, diagnosis: HostDiagnosis) -> Collection[str]:
        """Return every host, unless the cluster needs the new quota to accept writes."""
        source = self.run.reached.get(diagnosis.survivor)
        if source is None or any(check_quota(facts, source) for facts in _possible_members(self.run)):
            return ()
        return self.work.hosts

    def advise_finishing(self, work: RepairWork) -> str:
        quota = dict(work.details).get("quota", "")
        if not quota.isdecimal():
            return ""
        return f"run:\n  {invocation.plain('recovery', Decisions(quota=int(quota)))}"

    def _why_not_editable(self, facts: HostFacts) -> str:
        is_written = configured_quota(facts) >= self.quota
        return self._find_edit_obstacle(facts, has_flag=has_quota_flag(facts), is_written=is_written)

    def remarks(self) -> Iterator[str]:
        """Yield why `--quota` has had no effect, if it has had none."""
        if self.quota and not self.find() and not self.applies():
            yield f"Every quota is at least {readable(self.quota)} already. --quota never lowers one."


def _possible_members(run: Run) -> list[HostFacts]:
    return [facts for name, facts in run.reached.items() if facts.has_data or may_join(run.inventory, name)]


def _have_room(members: Collection[HostFacts]) -> bool:
    """Return whether the largest database leaves room under the smallest quota."""
    largest = max(map(database_bytes, members), default=0)
    return all(can_keep_history(largest, rules.effective_quota(facts)) for facts in members)


def _numbers(repair: Repair, prefix: str) -> dict[str, int]:
    """Return the recorded details whose keys have a prefix, by the rest of their keys."""
    numbers = {}
    for work in repair._recorded():
        for key, text in work.details:
            if key.startswith(prefix) and text.isdecimal():
                numbers[key.removeprefix(prefix)] = int(text)
    return numbers


def _smallest_quota(run: Run) -> tuple[HostFacts, int]:
    """Return the final member with the smallest quota, and the quota that it has once this run has finished."""
    members = (run.reached[name] for name in run.hosts(Role.FINAL_MEMBERS) if name in run.reached)
    tightest = min(members, key=rules.effective_quota)
    return tightest, max(rules.effective_quota(tightest), RaiseQuota(run).quota)


def _check_unshrunk_database(run: Run) -> list[Problem]:
    source = run.reached.get(run.current_diagnosis.survivor)
    if source is None or FreeSpace(run).members:
        return []
    return rules.check_file_fits(database_bytes(source), *_smallest_quota(run))
