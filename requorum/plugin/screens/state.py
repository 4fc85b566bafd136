"""The top of a screen: the verdict, the members, and any evidence that neither the plan nor the cause will show."""

import re
from collections.abc import Sequence
from textwrap import indent

from requorum.common.problems import Problem
from requorum.common.wording import Routine
from requorum.etcd.config.agreement import describe_differences
from requorum.plugin.cluster import cluster_of
from requorum.plugin.output.alike import merge_alike
from requorum.plugin.output.layout import LABEL_WIDTH, flatten, flowed, grouped, labelled, table
from requorum.plugin.screens.names import HostNames
from requorum.run.base_run import BaseRun
from requorum.run.causes import WITHOUT_CAUSE
from requorum.run.verdict import Verdict

_SMALL_CLUSTER = 3
_WIDEST_NAMES = 40
_MEANINGS = {
    Verdict.HEALTHY: "The cluster has quorum.",
    Verdict.DEGRADED: "The cluster has quorum, but a member has failed.",
    Verdict.UNDELETE: "The cluster accepts writes, so deleted keys can be brought back.",
    Verdict.RESTARTABLE: "The cluster can be brought back without forcing a new one.",
    Verdict.LOST: "The cluster has no quorum, and cannot regain it by itself.",
    Verdict.UNPROVEN: "The cluster is not yet known to be safe to recover.",
    Verdict.UNFINISHED: "The cluster has recovery steps pending. No new cluster has to be forced.",
    Verdict.RESTORE: "The cluster is to start again from the snapshot.",
}


def describe_state(run: BaseRun) -> str:
    """Return the state of the cluster in a sentence or two, which name the cluster."""
    diagnosis = run.current_diagnosis
    special = (diagnosis.meaning, *(procedure.explain_verdict() for procedure in cluster_of(run).procedures.all))
    meaning = next(filter(None, special), _MEANINGS[diagnosis.verdict])
    if diagnosis.verdict is Verdict.HEALTHY and diagnosis.missing and not diagnosis.meaning:
        hosts = len(diagnosis.members) + len(diagnosis.missing)
        meaning = f"The cluster has quorum, but its members are only {len(diagnosis.members)} of its {hosts} hosts."
    if meaning == _MEANINGS[Verdict.UNPROVEN] and not cluster_of(run).has_serving_member():
        meaning = "The cluster has no reachable quorum. A recovery is not yet known to be safe."
    cluster = f"Cluster {run.inventory.cluster}"
    if meaning.startswith("The cluster "):
        return cluster + meaning.removeprefix("The cluster")
    return f"{cluster}: {meaning}"


def blocking_problems(run: BaseRun) -> tuple[Problem, ...]:
    refusal = cluster_of(run).procedures.leading.refusal
    return refusal.problems if refusal else ()


def show_state(run: BaseRun, *, is_verbose: bool = False) -> list[tuple[str, str]]:
    """Return the texts with their tones. The evidence leaves out the blocking problems, which the screen ends with."""
    names, cluster = HostNames(run.inventory.all_names), cluster_of(run)
    texts = []
    if run.recovery != run.name and run.acts and run.mode in ("recovery", "plan"):
        progress = cluster.procedures.leading.describe_progress()
        unfinished = f"Recovery {run.recovery} is unfinished. {progress} The plan has what is left."
        texts.append((labelled("resuming", unfinished), "bold"))
    verdict = run.current_diagnosis.reported_verdict.value
    texts.append((labelled("verdict", f"{verdict}. {describe_state(run)}"), "bold"))
    rows = [(names.shorten(host), *cells) for host, *cells in cluster.list_members()]
    texts.append((indent(table(_merge_rows(rows)), " " * LABEL_WIDTH), ""))
    if is_verbose and (indexes := cluster.last_indexes()):
        texts.append((labelled("raft log", *(f"{host}: last index {index}" for host, index in indexes.items())), ""))
    for procedure in cluster.procedures.all:
        for label, text in procedure.inputs():
            if is_verbose or not isinstance(text, Routine):
                texts.append((labelled(label, flowed(text)), ""))
    evidence = "\n".join(_list_evidence(run)) if is_verbose else _summarize_evidence(run, names)
    if evidence:
        texts.append((labelled("evidence", evidence), ""))
    return texts


def _merge_rows(rows: Sequence[Sequence[str]]) -> Sequence[Sequence[str]]:
    """Return the table of a large cluster with one row for the hosts in each state, if their names are short."""
    heading, *members = rows
    hosts_by_state = grouped((tuple(cells), host) for host, *cells in members)
    merged = [(", ".join(hosts), *state) for state, hosts in hosts_by_state.items()]
    if len(members) <= _SMALL_CLUSTER or max(len(row[0]) for row in merged) > _WIDEST_NAMES:
        return rows
    return [heading, *merged]


def _list_evidence(run: BaseRun) -> list[str]:
    """Return the evidence for the verdict, without the blocking problems."""
    postponed = [flatten(problem.headline) for problem in blocking_problems(run)]
    proof = [line for line in run.current_diagnosis.proof if not any(flatten(line) in text for text in postponed)]
    return [*proof, *_compare_failed_members(run)]


def _compare_failed_members(run: BaseRun) -> list[str]:
    """Return how the members that are down for no known cause differ from the serving ones."""
    explained = {problem.host for problem in run.current_diagnosis.problems if problem.code not in WITHOUT_CAUSE}
    members = run.member_settings()
    evidence = []
    for member in members:
        if member.is_serving or member.name in explained:
            continue
        if differences := describe_differences(member, members):
            evidence.append(f"{member.name}: {differences} It is unknown whether that matters.")
    return evidence


def _summarize_evidence(run: BaseRun, names: HostNames) -> str:
    """Return the evidence that is not routine, with one line for the hosts that have the same."""
    pairs = []
    causes = blocking_problems(run)
    for line in _list_evidence(run):
        if isinstance(line, Routine):
            continue
        subject, _, text = line.partition(": ")
        if subject.split(" on ")[-1] in run.inventory.all_names:
            pairs.append((subject, _without_causes(subject, text, causes)))
        else:
            pairs.append(("", line))
    merged = [f"{subject}: {text}" if subject else text for subject, text in merge_alike(pairs)]
    return flowed("\n".join(map(names.shorten_subject, merged)))


def _without_causes(subject: str, text: str, causes: Sequence[Problem]) -> str:
    """Return the evidence about a host without the sentences that a cause on that host repeats, unless none is left."""
    host = subject.split(" on ")[-1]
    said = flatten(" ".join(problem.summary for problem in causes if problem.host == host))
    sentences = re.split(r"(?<=\.) (?=[A-Z]|etcd)", text)
    return " ".join(sentence for sentence in sentences if flatten(sentence) not in said) or text
