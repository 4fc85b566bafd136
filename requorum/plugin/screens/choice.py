"""Choose what the screen shows of a refusal's advice. -v and the report have all of it.

Invariant: only whole paragraphs are left out, and only if the last command works without them.
"""

import re
from collections.abc import Collection, Sequence
from dataclasses import replace
from itertools import pairwise

from requorum.common.decisions import Decisions
from requorum.common.request import Request
from requorum.plugin.output.layout import LABEL_WIDTH, flowed, wrap
from requorum.run.advice import Paragraph, split_advice

_MAX_LINES = 6
_COLUMNS = 100
_WARNS = re.compile(r"\b(los[est]|loses|loss|do not|only if)\b", re.IGNORECASE)


def choose_advice(advice: Sequence[str], current: Request, working: Collection[Request], asked: Decisions) -> list[str]:
    """Return the advice with at most one alternative, and with the mildest working command at its end.

    Args:
        advice: The remedies, each with its mildest way first.
        current: The request of this run.
        working: The requests that have passed their trial.
        asked: The flags that the problems recommend.
    """
    texts = [split_advice(text, current) for text in advice]
    paragraphs = [paragraph for text in texts for paragraph in text]
    commands = [part for part in paragraphs if part.has_indented_lines and part.request in working]
    chosen = next((part for part in commands if part.request and _has_flags(part.request, asked)), None)
    if chosen is None or chosen.request is None:
        return list(advice)

    others = [part for part in paragraphs if part.request and not _is_part_of(part.request, chosen.request)]
    alternative = next((part for part in others if part.request in working), None)
    omitted = [part for part in others if part != alternative]
    optional: list[Paragraph] = []
    for text in texts:
        # A remedy begins with its mildest way or with what to avoid, perhaps after a heading.
        for previous, paragraph in pairwise(text):
            if _is_remark(paragraph) and not previous.text.endswith(":"):
                optional.insert(0, paragraph)
    # Beside a command that accepts a loss, the alternative may be the way to avoid it.
    if alternative and alternative != paragraphs[0] and not chosen.request.decisions.accept_loss:
        optional.append(alternative)
    # The cause states the loss, and the last command has this flag, so a sentence that only asks for it may go.
    accepting = replace(current, decisions=current.decisions | Decisions(accept_loss=True))
    if _is_part_of(accepting, chosen.request):
        optional += [part for part in paragraphs[1:] if part.request == accepting and not part.has_indented_lines]
    while optional and not is_short(_join(texts, chosen, omitted)):
        omitted.append(optional.pop(0))
    return _join(texts, chosen, omitted)


def _has_flags(request: Request, decisions: Decisions) -> bool:
    return set(decisions.flags) <= set(request.decisions.flags)


def _is_part_of(request: Request, whole: Request) -> bool:
    return request.source == whole.source and _has_flags(whole, request.decisions)


def _is_remark(paragraph: Paragraph) -> bool:
    """Return whether a paragraph has no command, introduces nothing and warns of nothing."""
    if paragraph.request or paragraph.has_indented_lines or paragraph.text.endswith(":"):
        return False
    return not _WARNS.search(paragraph.text)


def _join(texts: Sequence[Sequence[Paragraph]], last: Paragraph, omitted: Sequence[Paragraph]) -> list[str]:
    advice: list[str] = []
    for paragraphs in texts:
        kept = [part.text for part in paragraphs if part != last and part not in omitted]
        if last in paragraphs and paragraphs is texts[-1]:
            return [*advice, "\n".join([*kept, last.text])]
        while kept and kept[-1].endswith(":"):
            kept.pop()  # What it introduced is gone.
        if kept:
            advice.append("\n".join(kept))
    return [*advice, last.text]


def is_short(advice: Sequence[str]) -> bool:
    return wrap("\n".join(map(flowed, advice)), " " * LABEL_WIDTH, columns=_COLUMNS).count("\n") < _MAX_LINES
