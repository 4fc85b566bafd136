"""Show a finding or a remedy once for all the hosts that have it. `-v` and the report have each host's own text."""

import re
from collections import Counter
from collections.abc import Collection, Iterable, Sequence

from requorum.common.problems import Problem
from requorum.plugin.output.layout import grouped, unique
from requorum.remote import CONTROL_NODE_LABEL

_INCIDENTAL = re.compile(
    r"\d\d:\d\d:\d\d(\.\d+)?|\"ts\":[\d.]+"  # times
    r"|(?<=\w)\[\d+\]|\b(pid|PID|process)[ =]\d+"  # process IDs
    r"|(?<=is activating \()[a-z-]+|\d+(?= times in a row)"  # the phase and the length of a crash loop
    r"|(?<=--survivor )[\w.-]+"  # the survivor, which is the own name of one host
    r"|\b\d+(\.\d+){3}(:\d{5})?|\[[\da-f]*:[\da-f:]+\](:\d{5})?"  # addresses, with any ephemeral port
    r"|(?<=://)[\w.-]+(?=:\d)"  # the host in a URL
)


def merge_alike(pairs: Iterable[tuple[str, str]]) -> list[tuple[str, str]]:
    """Merge the texts of different hosts that say the same. Return the hosts of each text, and the text.

    If the texts are not identical, the first host's stands for all, and the others are named after "similar on".
    """
    distinct, seen, keyed = list(dict.fromkeys(pairs)), Counter[tuple[str, str]](), []
    essences: dict[str, str] = {}
    for host, text in distinct:
        essence = _mask_host_details(text, host, {name for name, _ in distinct}) if host else text
        if host:  # One text that names several hosts is masked differently for each of them.
            essence = essences.setdefault(text, essence)
        seen[host, essence] += 1  # Two texts of one host are two findings.
        keyed.append(((essence, seen[host, essence], bool(host)), (host, text)))
    merged = []
    for same in grouped(keyed).values():
        shown = same[0][1]
        others = ", ".join(host for host, text in same if text != shown)
        hosts = ", ".join(host for host, text in same if text == shown)
        merged.append((f"{hosts} (similar on {others})" if others else hosts, shown))
    return merged


def _mask_host_details(text: str, host: str, hosts: Collection[str]) -> str:
    """Mask the host's own name and whatever is incidental. In a quoted, indented line, so are the other names."""
    lines = _INCIDENTAL.sub("*", text).split("\n")
    for subject in filter(None, hosts):
        name = subject.split()[-1]  # The evidence names a member too, as in "m1 on etcd-1".
        pattern = rf"(?<![\w-])({re.escape(name)}|{re.escape(name.partition('.')[0])})(?![\w-])"
        lines = [re.sub(pattern, "*", line) if subject == host or line.startswith(" ") else line for line in lines]
    return "\n".join(lines)


def merge_problems(problems: Iterable[Problem]) -> tuple[Problem, ...]:
    """Return each problem once, with all its hosts in `host`, and without its remedy."""
    by_code = grouped((problem.code, (problem.host, problem.summary)) for problem in problems)
    return tuple(Problem(code, *merged) for code, pairs in by_code.items() for merged in merge_alike(pairs))


def merge_advice(texts: Iterable[tuple[str, str]], problems: Sequence[Problem]) -> tuple[str, ...]:
    """Return each piece of advice once. `texts` has each with the host of its step, and includes the problems' remedies."""
    pairs: list[tuple[str, str]] = []
    for host, text in texts:
        owners = [
            problem
            for problem in problems
            if problem.remedy and problem.remedy in (text, re.sub(r"\A.*?:\s", "", text))
        ]
        pairs += [(owner.host, owner.remedy) for owner in owners] or [
            ("" if host == CONTROL_NODE_LABEL else host, text)
        ]
    everywhere = {*(host for host, _ in pairs), *(problem.host for problem in problems)} - {""}
    advice = []
    for hosts, text in merge_alike(pairs):
        # A host's name in a value, such as a member list, does not say whom the advice is for.
        prose = re.sub(r"`[^`]*=[^`]*`", "", text.partition("\n")[0])
        is_clear = set(hosts.split(", ")) == everywhere or hosts in prose
        advice.append(text if is_clear else f"For {hosts}:\n{text}")
    return unique(advice)


def merge_tasks(tasks: Iterable[str], hosts: Collection[str]) -> list[str]:
    """Return each task once for all the hosts that have it. The texts must be equal, because they contain commands."""
    pairs = []
    for task in tasks:
        subject, _, text = task.partition(": ")
        pairs.append((text, subject) if subject in hosts else (task, ""))
    return [f"{', '.join(names)}: {text}" if any(names) else text for text, names in grouped(pairs).items()]
