"""What a recovery may lose. Each stage of the diagnosis sets its own part.

A `Loss` is read in three ways, so a new field may have to be handled in each:

- `__str__` gives the text, and `statement` puts "None", "Possible" or "Certain" before it for the operator.
- `stable_lines` gives that text as a plan records it. Approved plans are compared with it, so it must not be reworded.
- `assess` gives the value for the journal and the reports. `_find_extent` decides whether it may say "none".
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from enum import Enum

from requorum.audit.journal.records import AssessedLoss, ForcedLog, LossExtent, LossPeriod, RunOutline
from requorum.audit.report.terms import KEPT
from requorum.common.text import plural
from requorum.common.wording import lines

SINCE_SNAPSHOT = "Every write since the snapshot was taken is lost."
_REPLACED = "All keys of the present cluster are replaced. Whatever the snapshot lacks of them is lost."


class Unread(Enum):
    """What is known about writes that no member whose data was read has."""

    UNKNOWN = "Any write that reached only the lost members is lost. How many there were is unknown."
    ALL_READ = "The data of every voting member was read, so no write is unaccounted for."
    NEVER_STARTED = "No write is unaccounted for: the voters without data have never started."


@dataclass(frozen=True)
class MissingWrites:
    """Which writes a forced survivor can lack: none, those of a period, or unknown ones. See `run.loss_period`."""

    evidence: str
    """What shows that, or why it is unknown, in a sentence."""
    period: LossPeriod | None = None
    is_none: bool = False


@dataclass(frozen=True)
class Loss:
    """The possible loss of data. It is false if there is nothing to state, as in most refusals."""

    # What the kept history loses. The first three fields are also given by position.
    known: str = ""
    """What the planned action keeps or loses of the data that was read, in sentences."""
    unread: Unread | None = None
    """None unless a member is or was forced."""
    notes: str = ""
    """The sentences that follow and qualify those two."""
    why_none: str = ""
    """Why the kept history loses nothing, in a sentence. It stands in place of the three parts above."""
    uninspected: tuple[str, ...] = ()
    """The hosts whose data could not be read. `why_none` then lacks their evidence."""
    extent: LossExtent = "unknown"
    """What `known` and `notes` amount to."""
    is_past_unknown: bool = False
    """The cluster may have lost writes before this run, for the reason in `known`."""
    is_salvaged: bool = False
    """The kept data is put together from the files of all members, including the damaged ones."""

    # What is lost with other data, which is discarded or already gone.
    earlier: tuple[str, ...] = ()
    """What is lost with each survivor of an earlier recovery whose data is gone."""
    other_histories: str | None = None
    """What is lost with the histories that are discarded; None if there is only one history."""
    has_other_histories_writes: bool = False
    """The kept history has every write of the discarded ones."""
    left_out: tuple[str, ...] = ()
    """The hosts with another history that a salvage does not use."""
    has_replaced_writes: bool = False
    """Members that are replaced may have writes that the others lack."""
    has_lost_writes: bool = False
    """A comparison has shown that discarded data has writes of its own."""
    backup: str = ""
    """The name of a backup with writes that the kept data lacks, or may lack."""

    # What may change between a plan and its run. A plan records none of it.
    given_up: tuple[str, ...] = ()
    """The writes that only damaged data has, with their number. That may change while clients write."""
    counts: tuple[str, ...] = ()
    """How many keys `known` concerns. That may change while clients write."""
    lost_keys: int = 0
    """How many keys the writes of `has_lost_writes` concern, if that is known."""
    v2: str = ""
    """What is lost because the new cluster starts from a snapshot, which has no v2 data, in a sentence."""
    v2_keys: int = 0
    """How many v2 keys the restored backup has."""
    replaces_cluster: bool = False
    """A restore replaces data that does not continue the snapshot, so that the loss is not one of later writes."""
    unconsulted: str = ""
    """Which backups could not be compared with the kept data, in a sentence."""
    volatile: tuple[str, ...] = ()
    """The parts of the text that change while nothing more is lost, such as a time from a log or a live revision."""

    # Better evidence, which replaces parts of the text for the operator. A plan still records the replaced parts.
    why_complete: str = ""
    """Why the data that was not read has no acknowledged write that the kept data lacks, in a sentence.

    It overrules `known`, `unread`, `notes` and `uninspected`.
    """
    missing: MissingWrites | None = None
    """It stands in place of `Unread.UNKNOWN`, or of a salvage's `known`."""
    recalled: str = ""
    """What the run that passed the point of no return has stated. It stands in place of a restated loss."""

    # The forced start.
    forced: ForcedLog | None = None
    """Set if a voter that returns after the forced start can settle what it had."""
    is_forced_again: bool = False
    """An interrupted forced start is repeated. It has already dropped the voters whose writes are in doubt."""

    def with_missing(self, missing: MissingWrites) -> Loss:
        """Return this loss with what the service logs show of the writes that no data has."""
        if missing.is_none and (self.extent == "none" or self.unread is None):
            return replace(self, missing=missing, why_complete=missing.evidence)
        return replace(self, missing=missing)

    def with_v2(self, sentence: str, count: int | None) -> Loss:
        """Return this loss with that of the v2 data. `count` is the number of keys, if it is known."""
        loss = replace(self, v2=sentence, v2_keys=count or 0)
        if sentence and self.why_none:  # That reason speaks only for the v3 data.
            return replace(loss, known=self.why_none, why_none="")
        return loss

    def without_backup(self, name: str, *, is_certain: bool) -> Loss:
        """Return this loss with that of a backup's later writes. They refute any evidence that nothing is lost."""
        loss = self
        assessed = self.assess(())
        if assessed and assessed.extent == "none":
            loss = Loss(uninspected=self.uninspected, unconsulted=self.unconsulted)
        return replace(loss, backup=name, has_lost_writes=is_certain or loss.has_lost_writes)

    def recall(self, earlier: Sequence[RunOutline]) -> Loss:
        """Return this loss with the answer of a recovery's earlier runs, whose evidence may be gone by now."""
        for run in reversed(earlier):
            stated = run.assessed_loss
            if stated is None or stated.is_restated or not run.forces:
                continue
            if not stated.period and stated.extent != "none":
                continue  # That run had no answer to recall.
            if self._is_restated() and run.no_return:
                return replace(self, recalled=run.loss)
            # Nothing is forced yet. The period still holds if the same WAL is to be kept.
            is_same_wal = stated.forced is not None and replace(stated.forced, is_only_doubt=False) == self.forced
            is_in_doubt = self.missing is not None and not self.why_complete
            if is_same_wal and stated.period and is_in_doubt:
                return replace(self, missing=MissingWrites(stated.period.evidence, stated.period))
        return self

    @property
    def statement(self) -> str:
        """The text for the operator, whose first word says how certain the loss is."""
        text = str(self)
        assessed = self.assess(())
        if assessed is None:
            return text
        if self.recalled.startswith(("None. ", "Possible. ", "Certain. ")):
            return self.recalled
        text = self._name_replacement(text.removeprefix("None. ").removeprefix("Unknown. "))
        if assessed.period:
            text = text.replace(assessed.period.evidence, f"{KEPT} {assessed.period.evidence}", 1)
        return f"{assessed.certainty}. {text}"

    def _name_replacement(self, text: str) -> str:
        """Return a text with the loss of a replaced cluster, to which the time of the snapshot means nothing."""
        return text.replace(SINCE_SNAPSHOT, _REPLACED) if self.replaces_cluster else text

    @property
    def untimed(self) -> str:
        """The text without the period, whose times vary a little from one survey to the next."""
        return str(replace(self, missing=None, recalled="", unconsulted=""))

    def _as_complete(self) -> Loss | None:
        """Return this loss without its doubt about unread data; None unless `why_complete` removes that doubt."""
        if not self.why_complete or self.earlier or self.backup or self.v2 or self._loses_replaced_writes():
            return None
        return replace(
            self,
            known="",
            unread=None,
            notes="",
            uninspected=(),
            why_none=self.why_complete,
            why_complete="",
            missing=None,
        )

    def assess(self, members: Sequence[str]) -> AssessedLoss | None:
        """Return the value for the journal; None if there is nothing to state."""
        if not self:
            return None
        read = tuple(name for name in members if name not in self.uninspected)
        complete = self._as_complete()
        if complete and (assessed := complete.assess(members)):
            return replace(
                assessed,
                read=read,
                unread=self.uninspected,
                is_from_all_files=self.unread is not None or self.missing is not None,
            )
        uncounted = replace(self, given_up=(), counts=(), has_replaced_writes=self._loses_replaced_writes())
        has_unread_writes = (
            self.unread is Unread.UNKNOWN or self.is_past_unknown or bool(self.earlier or self.uninspected)
        )
        return AssessedLoss(
            extent=self._find_extent(),
            reasons=tuple(self._name_replacement(uncounted._describe(with_answer=False)).splitlines()),
            forecasts=tuple(lines(*self.given_up, *self.counts).splitlines()),
            read=read,
            unread=self.uninspected,
            has_unread_writes=has_unread_writes,
            is_restated=self._is_restated(),
            is_from_all_files=self.is_salvaged or self.unread is Unread.ALL_READ,
            forced=self._assess_forced(),
            expected_keys=self.lost_keys,
            period=self._find_period(),
            v2_keys=self.v2_keys,
            backup=self.backup,
            replaces_cluster=self.replaces_cluster,
            has_later_writes=self.extent == "since-snapshot" and (self.has_lost_writes or bool(self.lost_keys)),
        )

    def _find_period(self) -> LossPeriod | None:
        """Return the period of the missing writes, unless another history loses writes, which may be of any time."""
        if self.missing is None or self.has_replaced_writes or self._may_lose_other_history():
            return None
        if self.v2:  # Keys of any age are lost.
            return None
        return self.missing.period

    def _may_lose_other_history(self) -> bool:
        if self.earlier or self.left_out:
            return True
        return self.other_histories is not None and not self.has_other_histories_writes

    def _is_none_if_all_read(self) -> bool:
        """Return whether unread data is the only reason for doubt."""
        return replace(self, unread=Unread.ALL_READ, uninspected=())._find_extent() == "none"

    def _is_restated(self) -> bool:
        """Return whether it only says that some data is unread. A resumed run no longer sees whose members those were."""
        if self.is_forced_again:
            return self._is_none_if_all_read()
        rest = replace(self, uninspected=(), recalled="", unconsulted="")
        return rest == SINCE_FORCED or (rest == NO_LOSS and bool(self.uninspected))

    def _assess_forced(self) -> ForcedLog | None:
        if self.forced is None:
            return None
        return replace(self.forced, is_only_doubt=self._is_none_if_all_read())

    def _find_extent(self) -> LossExtent:
        is_certain = self.given_up or self.has_lost_writes or self.lost_keys or self.v2_keys
        if self.extent != "since-snapshot" and is_certain:
            return "some"
        if not self.why_none and self.extent != "none":
            return self.extent
        # The kept data loses nothing. "None" also needs evidence about all other data.
        if self.unread is Unread.UNKNOWN or (self.why_none and self.uninspected):
            return "unknown"
        if self.backup or self._loses_replaced_writes() or self._may_lose_other_history():
            return "unknown"
        return "none"

    @property
    def stable_lines(self) -> list[str]:
        """The text without its volatile parts, as a plan records it."""
        text = replace(self, why_complete="", v2="").untimed
        for part in (*self.volatile, *self.counts, *self.given_up):
            text = text.replace(f"\n{part}", "").replace(part, "")
        return text.splitlines()

    @property
    def stable_losses(self) -> list[str]:
        """Those of `stable_lines` that state a loss or a doubt. The others say what is kept."""
        is_in_doubt = self.unread is Unread.UNKNOWN and not (self.why_complete or self.is_forced_again)
        losses = replace(
            self,
            known="" if self.extent == "none" else self.known,
            unread=self.unread if is_in_doubt else None,
            other_histories=None if self.has_other_histories_writes else self.other_histories,
        )
        return [] if losses._find_extent() == "none" else losses.stable_lines

    def __bool__(self) -> bool:
        return bool(str(self))

    def __str__(self) -> str:
        return self.recalled or (self._as_complete() or self)._describe(with_answer=True)

    def _describe(self, *, with_answer: bool) -> str:
        """Return the text. A report has its own headline, and does without the answer "None" or "Unknown"."""
        text = self._describe_kept_history(with_answer=with_answer or bool(self.earlier))
        if self.earlier:
            further = f"Further loss: {text}" if text else ""
            text = lines(*self.earlier, further)
        if self.other_histories is not None:
            # A "None" below the loss of a whole history would seem to contradict it.
            if not text or self._is_kept_history_whole():
                text = self.other_histories
            else:
                text = lines(self.other_histories, f"Within the kept history: {text}")
        if self._loses_replaced_writes():
            replaced = "Writes that only the replaced members have are lost. Their data is backed up."
            text = lines(replaced, *self.given_up, text)
        left_out = ", ".join(self.left_out)
        if left_out:
            text += f"\nAny write that is only in the other history on {left_out} is lost. It stays in the backups."
        if self.backup:
            text = lines(f"Writes that only the backup {self.backup} has are lost, as `--accept-loss` allows.", text)
        return lines(text, self.v2, self.unconsulted)

    def _describe_kept_history(self, *, with_answer: bool) -> str:
        # `why_none` speaks only for the members that stay, so it does not apply if the replaced ones have more.
        if not self.why_none or self._loses_replaced_writes():
            if self.missing:
                return self._describe_missing(self.missing, with_answer=with_answer)
            unread = self.unread.value if self.unread else ""
            text = lines(self.known, unread, self.notes, *self.counts)
            return f"Unknown. {text}" if self.is_past_unknown and with_answer else text
        # "None" needs evidence from every host.
        uninspected = ", ".join(self.uninspected)
        if uninspected:
            return f"No loss is known, but the data on {uninspected} could not be read. {self.why_none}"
        return f"None. {self.why_none}" if with_answer else self.why_none

    def _describe_missing(self, missing: MissingWrites, *, with_answer: bool) -> str:
        is_salvage = self.unread is None
        # A loss in the data that was read is certain, so it comes before the doubt about the rest.
        known = "" if is_salvage or self.extent == "none" else self.known
        if missing.period is not None:
            is_headline = self._find_period() is not None and self._find_extent() == "unknown"
            answer = f"{missing.period.statement}." if with_answer or not is_headline else ""
        elif missing.is_none:
            answer = ""  # Something else is lost.
        else:
            answer = self.known if is_salvage else "Any write that reached only the lost members is lost."
            if with_answer and self.extent != "some":
                answer = f"The rest is unknown. {answer}" if known else f"Unknown. {answer}"
        return lines(known, f"{answer} {missing.evidence}".strip(), self.notes, *self.counts)

    def _is_kept_history_whole(self) -> bool:
        return bool(self.why_none) and not self.earlier and not self.uninspected

    def _loses_replaced_writes(self) -> bool:
        return self.has_replaced_writes or bool(self.given_up)


def describe_v2_keys(count: int | None) -> str:
    """Return what a restore loses of a backup with this many v2 keys; empty if it has none, or if that is unknown."""
    if not count:
        return ""
    keys = plural(count, "v2 key", grouped=True)
    return f"The backup's {keys} {'is' if count == 1 else 'are'} lost, because a snapshot contains only v3 data."


NO_LOSS = Loss(why_none="The cluster has quorum.")
SINCE_FORCED = Loss("No write since the forced start is lost.", Unread.UNKNOWN)
JOIN_ROLLBACK_LOSS = Loss(
    "None from this rollback. With two voting members, each has every acknowledged write.", Unread.UNKNOWN
)
