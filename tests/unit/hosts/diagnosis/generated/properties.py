"""Generate states, follow their diagnoses, and collect the violations of a property."""

import os
import re
from collections.abc import Iterable, Iterator

from hypothesis import HealthCheck, Phase, seed, settings
from hypothesis import strategies as st

from lab.drawn.messages import find_flaws
from requorum.common.decisions import UNDECIDED, Decisions
from requorum.common.problems import Evidence
from tests.unit.hosts.diagnosis.generated.adapter import Outcome, recover
from tests.unit.hosts.diagnosis.generated.fakes import name_of
from tests.unit.hosts.diagnosis.generated.model import CONDITIONS, OPTIONS, ORIGINAL, SEPARATE, Host, World

CANNOT_START = ("damaged", "damaged-wal", "no-wal", "crashing")

GIVES_UP = re.compile("--(survivor|lost|replace|accept-loss|restore|to-revision|rescue)")

Violations = Iterator[tuple[Outcome, str]]


def states() -> st.SearchStrategy[str]:
    """Draw each state as one value. With a draw for each choice, Hypothesis spends most examples on near-duplicates."""
    return st.binary(min_size=22, max_size=22).map(decode_state)


def decode_state(choices: bytes) -> str:
    """Return a state in which a host is reached. Its hosts share a few faults, as they do after one accident."""
    remaining, reached = iter(choices), ["running", "stopped"]

    def pick(values):
        """A lower byte gives an earlier value, so a state shrinks towards one healthy host."""
        return values[next(remaining) * len(values) // 256]

    count = pick([1, 2, 2, 3, 3, 3, 3, 3, 3, 4, 5, 5])
    options = [one for one in OPTIONS if pick([False] * (1 if one == "PURGED" else 5) + [True])]
    kinds = [*ORIGINAL, *ORIGINAL, *SEPARATE, *(f"{kind}+writes" for kind in SEPARATE)]
    faults = [pick(kinds) for _ in range(4)][: pick([1, 2, 3, 4])]
    hosts = [(pick(["current", *faults]), pick([*sorted(reached * 8), *CONDITIONS, "off"])) for _ in range(count)]
    if not any(condition in reached for _, condition in hosts):
        hosts[0] = hosts[0][0], "running"
    return " ".join([*(f"{kind}:{condition}".removesuffix(":running") for kind, condition in hosts), *options])


def first_commands(world: World) -> Iterator[Outcome]:
    yield recover(world.state, UNDECIDED)
    for host in world.reached:
        if host.has_usable_data:
            yield recover(world.state, Decisions(survivor=name_of(host)))


def follow(world: World, outcome: Outcome) -> Outcome:
    return recover(world.state, outcome.given | outcome.asked)


def named(world: World, *names: str) -> list[Host]:
    return [host for host in world.hosts if name_of(host) in names]


def are_unrelated(one: Host, other: Host) -> bool:
    return one is not other and "unrelated" in (one.kind, other.kind)


def has_outside_cause(world: World) -> bool:
    """Return whether etcd runs where it can be neither inspected nor fenced, or no reached host has data to keep."""
    is_hidden = any(host.is_running and not host.is_reached for host in world.hosts)
    return is_hidden or not any(host.has_usable_data for host in world.hosts)


def source_of(world: World, outcome: Outcome) -> Host:
    """Return the host whose data the cluster will have: a member that serves, or else the one with the newest log."""
    members = [host for host in named(world, outcome.survivor, *outcome.members) if host.disk]
    return max(members, key=lambda host: (bool(host.leader), host.disk.last, name_of(host) == outcome.survivor))


def kept_writes(world: World, outcome: Outcome) -> set[str]:
    """Return the source's writes. One that it has skipped is kept as long as a member that stays has it."""
    source = source_of(world, outcome).disk
    staying = {key for host in named(world, *outcome.members) if host.disk for key in host.disk.writes}
    # Without an alarm, stopped members are compared only if their revisions differ (docs/design/diagnosis.md, Limits).
    is_visible = (
        source_of(world, outcome).leader
        or "CORRUPT" in world.options
        or any(
            host.is_readable and host.disk and host.disk.log == source.log and not host.disk.skipped
            for host in world.reached
        )
    )
    return set(source.writes) | (staying & {source.skipped} if is_visible else {source.skipped})


def is_whole(world: World, outcome: Outcome) -> bool:
    """Return whether every reached host ends as a member. An unrelated machine and a host declared lost need not."""
    if not (outcome.acts or outcome.verdict == "healthy"):
        return False
    source, placed = source_of(world, outcome), {*outcome.members, *outcome.joiners, *outcome.given.lost}
    return all(
        name_of(host) in placed or are_unrelated(host, source) or (host.leader and host.leader is source.leader)
        for host in world.reached
    )


def is_original(world: World) -> bool:
    """Return whether nobody has made another history on purpose."""
    kinds = ("current", "lagging", "empty", "bootstrapped", *CANNOT_START)
    return all(host.kind in kinds and not host.has_later_writes for host in world.hosts)


def advice_that_gives_up_data_has_true_evidence(world: World) -> Violations:
    """The model says which evidence there can be. Intact hosts that were all reached provide none."""
    possible = set()
    if any(not host.is_reached or host.kind == "unrelated" for host in world.hosts):
        possible.add(Evidence.UNREACHABLE_HOST)
    if any(host.kind not in ("current", "lagging") or host.cause == "unmounted" for host in world.hosts):
        possible |= {Evidence.DAMAGED_DATA, Evidence.MISSING_DATA, Evidence.CONFLICTING_DATA}
    if "CORRUPT" in world.options:
        possible.add(Evidence.CONFLICTING_DATA)
    for outcome in first_commands(world):
        requested = {Evidence.OPERATOR_REQUEST} if outcome.given else set()
        for problem in outcome.problems:
            advice = f"{problem.remedy} {problem.decisions}"
            if GIVES_UP.search(advice) and problem.evidence not in possible | requested:
                yield outcome, f"{problem.code} gives up data with the evidence {problem.evidence}"


def find_bad_messages(outcomes: Iterable[Outcome]) -> Violations:
    for outcome in outcomes:
        yield from ((outcome, flaw) for text in (outcome.output, *outcome.messages) for flaw in find_flaws(text))


def messages_are_complete_and_said_once(world: World) -> Violations:
    return find_bad_messages(one for first in first_commands(world) for one in (first, follow(world, first)))


def describe(state: str, outcome: Outcome, fault: str) -> str:
    parts = (
        {"problems": outcome.codes, "asks for": outcome.asked.flags}
        if outcome.codes
        else {"keeps": outcome.members, "joins": outcome.joiners}
    )
    result = "; ".join([outcome.verdict, *(f"{label} {' '.join(words)}" for label, words in parts.items() if words)])
    return f'"{state}" with [{outcome.given}]: {fault} ({result})'.replace(".example.com", "")


def check(find_violations, state: str) -> None:
    for outcome, fault in find_violations(World(state)):
        raise AssertionError(describe(state, outcome, fault))


def drawn(test):
    """Apply the settings with which states are drawn."""
    limits = settings(
        max_examples=int(os.environ.get("REQUORUM_EXAMPLES", "50")),
        database=None,
        deadline=None,
        # The mutation tests load a profile that does not shrink.
        phases=[phase for phase in (Phase.generate, Phase.shrink) if phase in settings.default.phases],
        report_multiple_bugs=False,
        suppress_health_check=[HealthCheck.too_slow],
    )
    return seed(os.environ.get("REQUORUM_SEED", "1"))(limits(test))
