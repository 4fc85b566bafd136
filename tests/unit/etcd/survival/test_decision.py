"""Run the cases in cases.yaml, whose first lines explain its terms."""

from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest
import yaml

from requorum.common.consent import Consent
from requorum.common.decisions import Decisions
from requorum.etcd.storage.keyless import UNWRITTEN
from requorum.etcd.survival.comparison import NOT_COMPARED, Comparison, Link, Shortfall
from requorum.etcd.survival.decision import Decision, Terms, decide
from requorum.etcd.survival.records import Contents, Record

CASES = yaml.safe_load(Path(__file__).with_name("cases.yaml").read_bytes())
ORDINARY = {
    "is_serving": False,
    "is_running": False,
    "is_damaged": False,
    "is_disputed": False,
    "is_restored": False,
    "is_unwanted": False,
    "was_chosen": False,
    "owner": "",
}
"""The intact data of a stopped member, of which everything is known."""


class Evidence(Comparison):
    """Answers from what the case states."""

    def __init__(self, case):
        self.case = case
        for method in case.get("unknown", ()):
            setattr(self, method, partial(getattr(Comparison, method), self))

    def states(self, topic, *records):
        return "".join(record.name for record in records) in self.case.get(topic, ())

    def find_conflict(self, history, record):
        for member in history:
            labels = {member.source["history"], record.source["history"]} - {None}
            if len(labels) > 1 or self.states("conflicts", member, record) or self.states("conflicts", record, member):
                return f"not with {member.name}"
        return ""

    def link(self, newer, older):
        if self.states("unlinked", newer, older):
            return Link.NONE
        return Link.ASSUMED if self.states("assumed", newer, older) else Link.SHOWN

    def is_base(self, record):
        return not self.states("no_base", record)

    def has_later_writes(self, record, survivor):
        return survivor.lacks(record)

    def find_shortfall(self, kept, other):
        if None in (kept.source["keys"], other.source["keys"]):
            return NOT_COMPARED
        kept_keys = set(kept.source["keys"])
        other_keys = set(other.source["keys"])
        doubt = "Its files are damaged." if self.states("doubted", other) else ""
        return Shortfall(len(other_keys - kept_keys), doubt=doubt, has_common_key=bool(kept_keys & other_keys))

    def has_bootstrapped_since(self, record, original):
        return self.states("bootstrapped_since", record, original)

    def may_continue(self, history, loose):
        return self.states("continues", history.newest, loose)

    def may_serve_elsewhere(self, record, kept):
        return self.states("serves_elsewhere", record)

    def is_quorum_borrowed(self, kept, others):
        return self.states("borrows_quorum", kept.newest)

    def is_unrelated(self, other, kept, others):
        return self.states("unrelated", other.newest)


def make_record(
    name,
    *,
    revision=50,
    unapplied=0,
    term=2,
    index=0,
    users=1,
    history=None,
    keys=None,
    traits="",
    unknown="",
    **fields,
):
    keyless = replace(UNWRITTEN, auth=replace(UNWRITTEN.auth, revision=users))
    last = (term, index or revision + unapplied + 10)
    fields = ORDINARY | fields | dict.fromkeys(traits.split(), True)
    fields.setdefault("is_eligible", not fields.get("is_damaged"))
    for field in unknown.split():
        del fields[field]
    stored = Contents(revision, keyless)
    reach = Contents(revision + unapplied, keyless)
    return Record(
        name, {"history": history, "keys": keys}, stored=stored, reach=reach, last=last, keepable=last, **fields
    )


def summarize(decision: Decision):
    def names(*records):
        return "".join(sorted(record.name for record in records if record))

    return {
        "histories": [names(*history.records) for history in decision.histories],
        "evidence": [history.evidence for history in decision.histories[1:]],
        "kept": names(*decision.kept.records) if decision.kept else "",
        "discarded": names(*decision.discarded),
        "losing": "".join(sorted(decision.losing)),
        "strangers": "".join(decision.strangers),
        "survivor": names(decision.survivor),
        "later": names(*decision.later),
        "undecided": names(*decision.undecided),
        "rescued": names(decision.rescued),
        "advised": str(decision.flags),
        "salvage": decision.needs_salvage,
        "question": f"{decision.question.name} {names(decision.subject)}".strip() if decision.question else "",
    }


@pytest.mark.parametrize("title", CASES)
def test_decision(title):
    case = CASES[title]
    records = [make_record(name, **fields) for name, fields in case["copies"].items()]
    consent = Consent(Decisions(**case.get("flags", {})), Decisions(**case.get("inventory", {})))
    summary = summarize(decide(records, Evidence(case), Terms(consent, **case.get("terms", {}))))
    expected = {"question": "", "salvage": False} | case["expect"]
    assert {topic: summary[topic] for topic in expected} == expected
