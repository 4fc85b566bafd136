"""The undelete: write the keys that existed earlier and are missing now into the running cluster.

It leaves no marker. What remains to be done follows from the keys, so an unfinished one blocks no other procedure.
"""

import os
import time
from abc import abstractmethod
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from typing import NamedTuple, TypeVar

from requorum.audit.journal.records import Noted, RepairFound
from requorum.audit.report.terms import REPAIR
from requorum.common import invocation, progress
from requorum.common.problems import Problem
from requorum.common.request import UndeleteRequest, quote_key
from requorum.common.text import size
from requorum.common.wording import lines
from requorum.etcd.alarms import suggest_quota, warn_of_quota
from requorum.etcd.api.client import EtcdClient, Pair
from requorum.etcd.storage.usage import estimate_usage
from requorum.offline.backups.snapshot_file import SnapshotError
from requorum.run.change import Access, Change
from requorum.run.description import Description, Item, SomeRun_co
from requorum.run.diagnosis import Diagnosis, RepairWork
from requorum.run.undelete.changes import (
    DELETED,
    ENDING,
    LEASE_ENDED,
    OTHER_SECRET,
    RETIRED,
    TOO_LARGE,
    WRITTEN,
    CreateKeys,
)
from requorum.run.undelete.pause import Pause
from requorum.run.verdict import Verdict
lazy from requorum.etcd.storage.kubernetes_namespaces import select_namespace
lazy from requorum.etcd.storage.kubernetes_order import ROOTS, is_plain_data, order_keys
lazy from requorum.run.undelete.facts import Keys, OldKeys
lazy from requorum.run.undelete.rules import judge_existing, review_keys

SomeDiagnosis = TypeVar("SomeDiagnosis", bound=Diagnosis)

NO_QUORUM = "No member responds with a quorum."
REFUSES_WRITES = "etcd refuses writes, because of an alarm or a full quota."
DATA_IN_DOUBT = "It is not established that all serving members have the cluster's data."
KEY_LIST = "undelete-keys.txt"
_WRITE_STEP, _MISSING = "test_undelete_keys", "missing"
_SHOWN = 3
_WATCH_SECONDS, _COLLECTOR_SECONDS, _ELECTION_SECONDS = 2, 10, 20
"""How long clients get to delete a key again: any client, a garbage collector, and further for one that has to be elected."""
_LABELS = {
    WRITTEN: "Keys brought back",
    _MISSING: "Missing keys",
    **{why: why[0].upper() + why[1:] for why in (DELETED, RETIRED, OTHER_SECRET)},
}
_WARNINGS = {
    OTHER_SECRET: (
        "THESE SECRETS MAY NOT HAVE THEIR OLD VALUES: {keys}. They exist with another UID or, if encrypted, another "
        "content, and were left alone. A new password may not open the old data. To get an old Secret back, stop "
        "whatever creates it, save and delete the present one, and run the same command again."
    ),
    ENDING: "Kubernetes is still deleting these objects: {keys}. Run the same command again once they are gone.",
}
_NAME = "undelete"
"""The name of the repair."""


@dataclass
class UndeletePlan:
    """What the diagnosis has found. The workers receive it."""

    source: str = ""
    backup_hash: str = ""
    resume_file: str = ""
    awaits_replay: bool = False
    missing: list[Pair] = field(default_factory=list, repr=False)
    outcomes: dict[bytes, str] = field(default_factory=dict, repr=False)
    warnings: list[str] = field(default_factory=list)
    pause: Pause = field(default_factory=Pause)


class Space(NamedTuple):
    """The size of a member's database, and its quota if that is known."""

    used: int
    quota: int | None


class BaseUndelete(Description[SomeRun_co]):
    """The only procedure of a run that is given `--undelete`, `--undelete-key` or `--undelete-namespace`."""

    terms = REPAIR
    survivor = ""

    @property
    def _request(self) -> UndeleteRequest:
        return self.run.request.undelete or UndeleteRequest()

    @property
    def _work(self) -> UndeletePlan:
        return self.run.current_diagnosis.plan(UndeletePlan)

    # What depends on the deployment

    @property
    @abstractmethod
    def _old_keys(self) -> OldKeys: ...

    @abstractmethod
    def _client(self, member: str) -> EtcdClient: ...

    @abstractmethod
    def _list_member_ids(self, member: str) -> set[int]:
        """Return the IDs in this member's member list."""

    @abstractmethod
    def _measure(self, member: str) -> Space: ...

    @abstractmethod
    def _ask_for_quota(self, member: str, summary: str, quota: int) -> Problem:
        """Return the refusal of keys that need this quota."""

    @abstractmethod
    def _plan_pause(self, member: str, *, is_needed: bool) -> Pause:
        """Decide where to stop Kubernetes' controller manager, or name the risk of leaving it running."""

    def _wait_for_collector(self) -> list[Problem] | None:
        """Return a problem unless a controller manager that was stopped leads again; None if that cannot be asked."""
        return []

    @abstractmethod
    def _describe_backup(self) -> str: ...

    # The diagnosis

    def _refuse(self, diagnosis: SomeDiagnosis, reason: str, denials: list[Problem]) -> SomeDiagnosis:
        """Return the refusal of a cluster that takes no writes. If it only denies access, it may need no recovery."""
        recover = invocation.command("recovery", restore="")
        remedy = f"Rerun this command after you have recovered the cluster with:\n  {recover}"
        problem = Problem("undelete-not-writable", "", f"No keys can be brought back now. {reason}", remedy)
        refusal = type(diagnosis)(Verdict.UNPROVEN, diagnosis.proof, settling=diagnosis.settling, down=diagnosis.down)
        return refusal.refused(denials or [problem])

    def _accept(self, diagnosis: SomeDiagnosis, members: tuple[str, ...]) -> SomeDiagnosis:
        # The first member takes the writes. If the leader did, an election would void an approved plan.
        return type(diagnosis)(
            Verdict.UNDELETE, diagnosis.proof[:1], survivor=members[0], members=members, plans=(UndeletePlan(),)
        )

    def diagnose(self, diagnosis: SomeDiagnosis) -> SomeDiagnosis:
        """Fill the plan with the missing keys."""
        if diagnosis.verdict is not Verdict.UNDELETE:
            return diagnosis
        work = self._work
        member = diagnosis.survivor
        try:
            old = self._old_keys.read(member)
        except SnapshotError as error:
            return diagnosis.refused([error.problem])
        work.source, work.awaits_replay = self._old_keys.source, old is None
        work.resume_file = self._old_keys.resume_file(member)
        if given := self._old_keys.given:
            work.backup_hash = given.sha256
            if given.member_ids and given.member_ids.isdisjoint(self._list_member_ids(member)):
                work.warnings.append("The backup has none of the present members. It may be of another cluster.")
        if old is not None:
            diagnosis = diagnosis.refused(self._select(member, old) or self._check_quota(diagnosis.members))
            self._save_list()
        self._order_writes(member)
        has_work = work.awaits_replay or work.missing or work.pause.is_pending
        return replace(diagnosis, repairs=(RepairWork(_NAME, (member,)),)) if has_work else diagnosis

    def _select(self, member: str, old: Keys) -> list[Problem]:
        """Decide on each old key, and return the reasons to refuse."""
        request, work = self._request, self._work
        now = self._old_keys.read_live(member, values=self._old_keys.may_have_objects)
        prefixes = tuple(map(os.fsencode, request.prefixes))
        exact_keys = tuple(map(os.fsencode, request.keys))
        keys: list[bytes] = []
        problems = [self._no_match(f"no key {quote_key(key)}") for key in exact_keys if key not in old]
        for name in request.namespaces:
            before, present = ({key: pair.value for key, pair in side.items()} for side in (old, now))
            chosen = select_namespace(name, before, present, prefixes, exact_keys)
            keys += chosen.keys
            work.outcomes.update(chosen.left_out)
            work.warnings += (f"{warning.summary} {warning.remedy}" for warning in chosen.warnings)
            problems += chosen.refusals or ([] if chosen.keys else [self._no_match(f"no namespace {name}")])
        in_namespaces = {*keys, *work.outcomes}
        prefixed = old.keys() & exact_keys
        for prefix in prefixes:
            prefixed.update(matches := [key for key in old if key.startswith(prefix)])
            problems += [] if matches else [self._no_match(f"no key with the prefix {quote_key(prefix)}")]
        keys = list(dict.fromkeys((*sorted(prefixed - in_namespaces), *keys)))
        ended = self._client(member).find_ended_leases({old[key].lease for key in keys if key not in now})
        for key in keys:
            if key in now or old[key].lease in ended:
                work.outcomes[key] = judge_existing(old[key], now[key]) if key in now else LEASE_ENDED
            else:
                work.missing.append(old[key])
        return problems

    def _order_writes(self, member: str) -> None:
        """Decide whether to stop Kubernetes' controller manager, on which the order of the keys depends."""
        work = self._work
        values = {pair.key: pair.value for pair in work.missing}
        is_needed = any(key.startswith(ROOTS) and not is_plain_data(key, value) for key, value in values.items())
        is_needed |= work.awaits_replay and self._old_keys.may_have_objects
        work.pause = self._plan_pause(member, is_needed=is_needed)
        places = {key: n for n, key in enumerate(order_keys(values, is_collector_stopped=work.pause.is_complete))}
        work.missing.sort(key=lambda pair: places[pair.key])

    def _no_match(self, what: str) -> Problem:
        remedy = "Check the name, and choose a revision or a backup from before the deletion. `requorum history` lists deletions."
        return Problem("undelete-no-match", "", f"There is {what} in {self._request.origin}.", remedy)

    def _check_quota(self, members: tuple[str, ...]) -> Iterator[Problem]:
        """Yield a member that could raise NOSPACE. Like etcd, this counts the whole file, with its free pages."""
        missing = self._work.missing
        needed = estimate_usage((pair.key, pair.size) for pair in missing).size * 5 // 4
        if not missing:
            return
        for member in members:
            used, quota = self._measure(member)
            if quota is None:
                self._work.warnings.append(f"The quota of {member} is unknown. The keys need about {size(needed)}.")
            elif used + needed >= quota:
                summary = f"The keys need about {size(needed)}. The database has {size(used)}, and the quota is {size(quota)}."
                higher = suggest_quota(used + needed)
                problem = self._ask_for_quota(member, summary, higher)
                yield replace(problem, remedy=lines(problem.remedy, warn_of_quota(higher)))
                return

    # For the steps

    def _write(self, member: str, connect: Callable[[Access], EtcdClient]) -> Change:
        subject = f"{self._request.subject} from {self._request.origin}"
        return CreateKeys(member, subject, self._work.missing, self._work.outcomes, connect)

    def record_outcomes(self) -> list[str]:
        """List every key in the run's directory, and return a summary."""
        self._save_list()
        return list(_summarize(self._outcomes))

    def check_written(self) -> list[Problem]:
        """Give clients time to react, and return the keys that they have deleted again or that etcd has rejected."""
        problems = self._watch() if self.run.changes else []
        if deleted := [key for key, why in self._outcomes.items() if why == DELETED]:
            summary = (
                f"A client deleted {len(deleted):,} of the keys again after they were written: {_names(deleted, 20)}."
            )
            remedy = (
                "Stop the client that deletes them, and run the same command again. Kubernetes deletes an object whose owner is "
                "missing, or whose deletion had begun in the old data. Then add the owner's key with `--undelete-key`, or "
                "choose an earlier revision."
            )
            remedy = "\n".join(filter(None, (remedy, self._work.pause.risk, *self._describe_list())))
            problems.append(Problem("undelete-deleted-again", "", summary, remedy))
        rejected = {key: why for key, why in self._outcomes.items() if why == TOO_LARGE}
        remedy = (
            "The other keys are back. Raise etcd's max-request-bytes, and run the same command again. "
            "etcdctl sends at most 2 MiB, so a larger value must be written by its application."
        )
        return problems + [Problem("undelete-too-large", "", summary, remedy) for summary in _summarize(rejected)]

    def _watch(self) -> list[Problem]:
        """Update the outcomes once the clients have had their time. Return a problem if no controller manager leads."""
        work, host = self._work, self.run.current_diagnosis.survivor
        with progress.task("Watch the keys", host):
            problems = self._wait_for_collector()
            seconds = _COLLECTOR_SECONDS if work.pause.hosts or work.pause.risk else _WATCH_SECONDS
            time.sleep(seconds + (_ELECTION_SECONDS if problems is None else 0))
            prefixes = tuple(map(os.fsencode, (*self._request.prefixes, *self._request.keys)))
            review_keys(self._client(host), work.missing, work.outcomes, prefixes)
        self._save_list()
        return problems or []

    @property
    def _warnings(self) -> list[str]:
        work = self._work
        groups = {text: [key for key in work.outcomes if work.outcomes[key] == why] for why, text in _WARNINGS.items()}
        return [*(text.format(keys=_names(keys, 20)) for text, keys in groups.items() if keys), *work.warnings]

    @property
    def _outcomes(self) -> dict[bytes, str]:
        return {**{pair.key: _MISSING for pair in self._work.missing}, **self._work.outcomes}

    def _save_list(self) -> None:
        lines = (f"{quote_key(key, len(key))}\t{why}\n" for key, why in self._outcomes.items())
        self.run.keep(KEY_LIST, "".join(lines).encode())

    # For the terminal and the report

    def records(self) -> Iterator[RepairFound]:
        title = f"Undelete {self._request.subject} from {self._request.origin}"
        for work in self.run.current_diagnosis.repairs:
            yield RepairFound(work.name, title, work.hosts, True, (_WRITE_STEP,))

    def explain_verdict(self) -> str:
        is_refused = self.run.current_diagnosis.verdict is not Verdict.UNDELETE
        return "An undelete needs a cluster that accepts writes." if is_refused else ""

    def explain_refusal(self) -> str:
        return "The keys cannot be brought back."

    def listing(self) -> Iterator[Item]:
        """Yield the keys. Clients change these numbers, which must not void a confirmation."""
        work = self._work
        summary = [*_summarize(self._outcomes), *self._describe_list()]
        if work.awaits_replay:
            summary = ["A recovery replays the WAL and lists the keys before it asks for confirmation."]
        if summary and self.run.current_diagnosis.may_continue:
            yield "keys", "\n".join((f"Source: {work.source or 'the history in etcd'}", *summary))
            yield from (("warning", text) for text in self._warnings)

    def _describe_list(self) -> list[str]:
        path = self.run.folder / KEY_LIST
        return [f"Every key is listed in:\n  {path}"] if path.exists() else []

    def heading(self) -> str:
        return f"This run will bring deleted keys back into cluster {self.run.inventory.cluster}."

    def consequences(self) -> Iterator[Item]:
        yield "Undelete", f"The missing keys of {self._request.subject}, from {self._request.origin}."
        if (pause := self._work.pause).hosts:
            yield "Pause", pause.consequence
        if pause.risk:
            yield "Risk", pause.risk
        yield "Unchanged", f"No key will be overwritten{'' if pause.hosts else ', and nothing will restart'}."
        yield "Backup", self._describe_backup()

    def closing(self, *, has_site_steps: bool) -> Iterator[Item]:
        yield "", f"Clients see each key at once, so {invocation.name('abort')} does not delete it again."

    def plan_roles(self) -> Mapping[str, tuple[str, ...]]:
        """Return the member that receives the writes."""
        return {"survivor": (self.run.current_diagnosis.survivor,)}

    @property
    def snapshot_hash(self) -> str:
        return self._work.backup_hash

    def ending(self) -> tuple[str, list[str]] | None:
        """Return what the writing step has noted, which may have run in a worker."""
        if not self.run.changes:
            return None
        if not self.run.acts:
            return "healthy", ["There is no key to bring back. Nothing was changed."]
        notes = (entry.record for entry in self.run.journal.entries() if isinstance(entry.record, Noted))
        return "recovered", [note.text for note in notes if note.step.startswith(_WRITE_STEP)]

    def results(self) -> Iterator[Item]:
        yield from (("keys", text) for text in self._describe_list())
        yield from (("warning", text) for text in self._warnings)


def _summarize(outcomes: Mapping[bytes, str]) -> Iterator[str]:
    groups = defaultdict(list)
    for key, why in outcomes.items():
        groups[why].append(key)
    for why, keys in groups.items():
        label = _LABELS.get(why, f"Skipped {why}")
        yield f"{label}: {len(keys):,}." if why == WRITTEN else f"{label}: {len(keys):,} ({_names(keys, _SHOWN)})."


def _names(keys: list[bytes], shown: int) -> str:
    return ", ".join([*map(quote_key, keys[:shown]), *["..."] * (len(keys) > shown)])
