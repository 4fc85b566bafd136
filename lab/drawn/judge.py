"""Decide how a drawn situation ended, from the operator's commands and from what etcd serves."""

import enum
import gzip
import re
import shlex
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import pairwise
from pathlib import Path

from lab.drawn.advice import Advice, Flags, Recover, Shell, Subcommand, find_advice, find_pasted
from lab.drawn.messages import find_flaws
from lab.errors import LabError
from lab.spec import Host

Keys = dict[str, str]
USAGE_ERROR = 4
REFUSED = 6
MAX_RECOVERIES = 8


class Outcome(enum.Enum):
    """How a seed ended."""

    ONE = "ended with one command"
    TWO = "ended with two commands"
    OUTSIDE = "named the outside cause"
    HEALED = "needed no repair"
    FAILED = "FAILED"
    NOT_BUILT = "NOT BUILT"

    @property
    def is_failure(self) -> bool:
        """Whether Requorum or the lab failed."""
        return self in (Outcome.FAILED, Outcome.NOT_BUILT)


@dataclass(frozen=True, slots=True)
class Written:
    """The keys that the cluster acknowledged, and those of each host by its short name. A forced host may have more."""

    acknowledged: Keys
    held: Mapping[str, Keys]
    member_ids: Mapping[str, int] = field(default_factory=dict)
    """The IDs before an outside cause arose, by peer URL."""


@dataclass(frozen=True, slots=True)
class Command:
    """One run of Requorum."""

    flags: Flags
    code: int
    output: str


@dataclass(frozen=True, slots=True)
class Served:
    """What one member serves: its keys, and the peer URLs of the voters and the learners that it lists."""

    keys: Keys
    voters: Sequence[str]
    learners: Sequence[str] = ()


def follow(recover: Callable[[Flags], Command], flags: Flags = ()) -> list[Command]:
    """Act as an operator who runs `recover`, and then at most once the command that it prints."""
    first = recover(flags)
    flags = _next_flags(first)
    if first.code not in (1, REFUSED) or (first.code == REFUSED and flags == first.flags):
        return [first]
    return [first, recover(flags)]


def choose_right_data(refusal: Command, corrupt: Sequence[Host]) -> Flags:
    """Act as an operator who has read the differing keys. Return the offered flags that keep no `corrupt` host, if any."""
    if refusal.code != REFUSED or "[members-differ]" not in refusal.output:
        return ()
    for advice in find_advice(refusal.output, refusal.flags):
        if isinstance(advice, Recover) and not any(host.name in advice.flags for host in corrupt):
            return advice.flags
    return ()


def follow_all(recover: Callable[[Flags], Command], paste: Callable[[Subcommand | Shell], None]) -> Command:
    """Act as an operator who tries every printed command once, and return the last run of the main command.

    The main command is `recover` with the flags that the first run prints ready to paste. It runs twice, because
    the run after a failed start could escalate. Raises LabError if the advice does not end.
    """
    tried: set[Advice] = set()
    runs: list[Command] = []

    def run(flags: Flags) -> Command:
        if len(runs) == MAX_RECOVERIES:
            raise LabError(f"there is still new advice after {MAX_RECOVERIES} runs")
        tried.add(Recover(flags))
        runs.append(recover(flags))
        return runs[-1]

    def try_advice(command: Command) -> None:
        # Shell commands come last, because they may remove the cause.
        for advice in sorted(find_advice(command.output, command.flags), key=lambda advice: isinstance(advice, Shell)):
            if advice in tried:
                continue
            tried.add(advice)
            if isinstance(advice, Recover):
                try_advice(run(advice.flags))
            else:
                paste(advice)

    first = run(())
    try_advice(first)
    last = run(_next_flags(first))
    try_advice(last)
    return last


def _next_flags(command: Command) -> Flags:
    """Return the flags of the last `requorum recover` that is printed ready to paste, or else the command's own."""
    printed = [advice.flags for advice in find_pasted(command.output) if isinstance(advice, Recover)]
    if printed and printed[-1]:
        return printed[-1]
    return command.flags


def find_blame(commands: Sequence[Command], intact: Sequence[Host]) -> list[str]:
    """Return how the recommended flags would give up data, although the `intact` hosts are a majority."""
    faults = []
    for command in commands:
        for advice in find_advice(command.output, command.flags):
            if isinstance(advice, Recover) and _is_giving_up(advice.flags, intact):
                faults.append(f"a printed command gives up intact data: {shlex.join(advice.flags)}")
    return list(dict.fromkeys(faults))


def _is_giving_up(flags: Flags, intact: Sequence[Host]) -> bool:
    names = {name for host in intact for name in (host.short, host.name, host.etcd_name)}
    words = [part for flag in flags for part in flag.split("=", 1)]
    dropped = {value for flag, value in pairwise(words) if flag in ("--lost", "--replace")}
    return bool(names & dropped or {"--survivor", "--accept-loss", "--restore", "--to-revision"} & set(words))


def find_password(directory: Path, password: str) -> list[str]:
    """Return which of the outputs and reports in a directory contain a password."""
    faults = []
    for path in filter(Path.is_file, sorted(directory.rglob("*"))):
        content = path.read_bytes()
        if path.suffix in (".gz", ".tgz"):
            content = gzip.decompress(content)
        if password.encode() in content:
            faults.append(f"a password is in {path.relative_to(directory)}")
    return faults


def names_cause(command: Command, cause: str, hindered: Sequence[Host]) -> bool:
    """Return whether the last block names each hindered host, and matches the pattern `cause`.

    If the cause may have gone, the run has to try a start. It then ends as a failure, and not as a refusal.
    """
    outcome = {REFUSED: "REFUSED", 1: "FAILED"}.get(command.code)
    text = " ".join(f"\n{command.output}".partition(f"\n{outcome} ")[2].split())
    return bool(re.search(cause, text)) and all(host.short in text for host in hindered)


def find_rebuilt(before: Mapping[str, int], after: Mapping[str, int], logs: Mapping[Host, str]) -> list[str]:
    """Return which of the hosts in `logs` were forced, or have a new member ID as after a replacement or a salvage."""
    faults = [f"{host.short} was replaced" for host in logs if before[host.peer_url] != after.get(host.peer_url)]
    return faults + [f"{host.short} was forced" for host, log in logs.items() if "forcing restart" in log]


def find_bad_messages(commands: Sequence[Command]) -> list[str]:
    """Return the flaws in the outputs. A run that acts may repeat at its end what it has said before its steps."""
    parts = [part for command in commands for part in re.split(r"(?m)^(?=\d\d:\d\d:\d\dZ )", command.output)]
    return list(dict.fromkeys(flaw for part in parts for flaw in find_flaws(part)))


def names_blocked_port(command: Command, blocked: Sequence[Host]) -> bool:
    """Return whether a refusal names each blocked host in a paragraph about the peer port."""
    text = re.sub(r".*reachable +etcd state.*\n( .*\n)*", "", command.output)  # the survey lists every host
    about = " ".join(paragraph for paragraph in text.split("\n\n") if re.search(r"\b2380\b", paragraph))
    return command.code == REFUSED and all(host.short in about or host.address in about for host in blocked)


def required_keys(written: Written, flags: Flags) -> Keys:
    """Return the keys that must be there after commands with these flags."""
    words = [part for flag in flags for part in flag.split("=", 1)]
    if "--accept-loss" not in words:
        return written.acknowledged | {key: value for keys in written.held.values() for key, value in keys.items()}
    survivors = [value.split(".")[0] for flag, value in pairwise(words) if flag == "--survivor"]
    kept = written.held.get(survivors[-1], {}) if survivors else {}
    # Some host always has the keys, so advice to keep one that has only a part of them excuses nothing.
    return written.acknowledged if kept.items() <= written.acknowledged.items() else kept


def find_faults(
    served: Mapping[Host, Served], required: Keys, off: Sequence[Host], voters: Sequence[Host]
) -> list[str]:
    """Return why the cluster is not whole. A host that is `off` may stay listed, and a learner may stay a learner."""
    faults = []
    expected, optional = sorted(host.peer_url for host in served), {host.peer_url for host in off}
    for host, view in served.items():
        listed = sorted(url for url in (*view.voters, *view.learners) if url not in optional)
        if listed != expected:
            faults.append(f"{host.short} lists the members {', '.join(listed)}")
        if host in voters and host.peer_url in view.learners:
            faults.append(f"{host.short} is only a learner")
        if missing := [key for key, value in required.items() if view.keys.get(key) != value]:
            faults.append(f"{host.short} lacks {len(missing)} acknowledged write(s), such as {missing[0]}")
    if any(view.keys != other.keys for view, other in pairwise(served.values())):
        faults.append("the members have different keys")
    return faults


def classify(commands: Sequence[Command], faults: Sequence[str], *, had_outside_cause: bool) -> Outcome:
    """Return the outcome of a seed that was built."""
    if faults or commands[-1].code != 0:
        return Outcome.FAILED
    if had_outside_cause:
        return Outcome.OUTSIDE
    if len(commands) > 1:
        return Outcome.TWO
    return Outcome.HEALED if re.search(r"^HEALTHY\b", commands[0].output, re.MULTILINE) else Outcome.ONE


def tabulate(outcomes: Mapping[int, Outcome]) -> str:
    """Return a table with the number and the seeds of each outcome."""
    rows = [f"{'outcome':<24} count  seeds"]
    for outcome in Outcome:
        seeds = [str(seed) for seed in sorted(outcomes) if outcomes[seed] is outcome]
        rows.append(f"{outcome.value:<24} {len(seeds):>5}  {','.join(seeds)}".rstrip())
    return "\n".join(rows)
