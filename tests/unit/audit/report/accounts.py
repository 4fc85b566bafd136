"""Journals that state a loss, and the account that they give."""

from dataclasses import replace

from requorum.audit.journal.records import (
    ForcedLog,
)
from requorum.audit.report.account import account_of
from requorum.run.loss import Loss, Unread
from tests.unit.audit import recoveries


def with_fields(kind, **fields):
    return lambda record: replace(record, **fields) if record.kind == kind else record


def answers_of(directory, *parts, name=recoveries.FIRST, mode="recovery"):
    return account_of(recoveries.write_run(directory, name, *parts, mode=mode)).answers


LOSSLESS = Loss("Any words.", Unread.ALL_READ, extent="none")
UNREAD = replace(LOSSLESS, unread=Unread.UNKNOWN)


def stating(loss, verdict="lost"):
    change = with_fields("verdict", loss=str(loss), assessed_loss=loss.assess(recoveries.HOSTS[:3]))
    return [(seconds, change(record)) for seconds, record in recoveries.survey(("stopped",) * 3, verdict)]


FORCED = replace(UNREAD, forced=ForcedLog(2**64 - 1, 2, 100, 50, voters=(1, 2, 3, 4, 5), read=(1,)))
