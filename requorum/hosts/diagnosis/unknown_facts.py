"""What follows from the facts that a survey has left unknown. None of them protects data; see `run.unknown.Needed`."""

from collections.abc import Collection, Iterable

from requorum.common.problems import Problem
from requorum.common.wording import as_sentence
from requorum.etcd.tls.certificates import PAIRS
from requorum.hosts.facts.host import HostFacts

_ABOUT_CERTIFICATES = ("certificates", "ca", "issuing")
_SUBJECTS = {
    "certificates": "its certificates",
    "ca": "whether it has a CA",
    "issuing": "its pending certificate requests",
    "api": "etcd's status",
    "v2": "the state of the v2 API",
    "clock": "its clock",
    "kubernetes": "whether it has a Kubernetes API server",
}
_REMEDY = "Correct the cause, and rerun. The report has the command and its output."


def check_all_known(facts: HostFacts) -> list[Problem]:
    """Return a problem for each fact of a host that is unknown."""
    return _check_known(facts, facts.unknown)


def describe_unknown_facts(hosts: Iterable[HostFacts]) -> list[str]:
    """Return a line of evidence for each fact that is unknown."""
    return [problem.headline for facts in hosts for problem in check_all_known(facts)]


def check_known_for_join(joiner: HostFacts, made: Collection[str]) -> list[Problem]:
    """Return the unknown facts that postpone a join. `made` are the kinds of certificates that the host is to get."""
    if made:
        return _check_known(joiner, _ABOUT_CERTIFICATES)
    # A member that its peers reject would count towards the quorum, and never vote.
    if any(pair.urls_in(joiner.conf) and not pair.is_automatic(joiner.conf) for pair in PAIRS.values()):
        return _check_known(joiner, ["certificates"])
    return []


def check_known_for_renewal(hosts: Iterable[HostFacts]) -> list[Problem]:
    """Return the unknown facts with which a renewal would leave out some certificates."""
    return [problem for facts in hosts for problem in _check_known(facts, _ABOUT_CERTIFICATES)]


def _check_known(facts: HostFacts, wanted: Iterable[str]) -> list[Problem]:
    problems = []
    for fact in wanted:
        if fact in facts.unknown:
            # Every other fact is named after a client of etcd.
            subject = _SUBJECTS.get(fact, f"the settings of {fact}, so it does not edit or restart that client")
            summary = as_sentence(f"Requorum could not read {subject} ({facts.unknown[fact]})")
            problems.append(Problem("fact-unknown", facts.name, summary, _REMEDY))
    return problems
