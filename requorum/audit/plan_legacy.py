"""Derive values from the text of a change, for the plans of releases up to 0.10.0, which have only that text.

The patterns match what those releases wrote. The reports of their runs and the recoveries that they began depend on them.
"""

import re
from collections.abc import Iterable

from requorum.audit.journal.records import PROMOTION, SITE_ACTION, ChangeValues
from requorum.common.parsing.initial_cluster import with_sorted_members
from requorum.common.text import diff_path

_OWN_RECORD = re.compile(r"^--- .*\n\+\+\+ ((?:/var/lib/requorum|<reports>)/.*\.json)(?:\n[-+ @\\].*)*", re.MULTILINE)
"""The diff of a file in which a recovery describes itself."""

_WHOLE_MOVE = re.compile(r"^(mv .*)/\* (.*(?<!/log)(?<!/log'))/    \(all but .*\)$")
"""Releases after 0.6.0 stored this move as that of `member`."""

_BUMP = re.compile(r"(--bump-revision|compacted revision by) (?:\d+|<amount>)")

_REPLACEMENTS = (
    (r"'((?:backup/|<)[^'\n]*)'", r"\1"),
    (_WHOLE_MOVE, r"\1/member \2/    (only etcd's own files)"),
    (_OWN_RECORD, r"write \1"),
    (r"-\d+\.\d+-(?=<recovery>)", "-"),
    (r"(keeps etcd down on this host: ).*", r"\1a recovery."),
    (r"(append a hard state to \S+/)\S+ at byte \d+: [0-9a-f]+", r"\1<last segment>"),
    (r"(save the original segment as \S+/)\S+", r"\1<last segment>"),
    (r"(compare every key) at revision \d+", r"\1"),
    (_BUMP, r"\1 <amount>"),
    (r"(has replaced process) \d+", r"\1 <PID>"),
    (r"\b\d{4}-?\d\d-?\d\d[T _-]?\d\d:?\d\d:?\d\d(\.\d+)?Z?", "<time>"),
)


def stored_text(shown: str, placeholders: Iterable[tuple[str, str]] = ()) -> str:
    """Return the description of a change as those releases put it into a plan."""
    for text, placeholder in placeholders:
        shown = shown.replace(text, placeholder)
    for pattern, replacement in _REPLACEMENTS:
        shown = re.sub(pattern, replacement, shown)
    return shown


def values_of(text: str) -> ChangeValues:
    """Return the text as one value. A kind or a value that a run looks for is added. Any other kind is the first line."""
    text = stored_text(text)
    kind = text.partition("\n")[0]
    values = {"text": with_sorted_members(text)}
    if _BUMP.search(text):
        values["bump"] = "true"
    if text.startswith("site action: "):
        kind = SITE_ACTION
    elif text.startswith("etcdctl member promote "):
        kind = PROMOTION
    elif text.startswith("--- "):
        kind = "WriteFile"
        values["path"] = diff_path(text)
    elif text.startswith("mv /etc/kubernetes/manifests/kube-controller-manager.yaml "):
        kind = "StopComponents"
        values["components"] = "kube-controller-manager"
    return ChangeValues(kind, values)
