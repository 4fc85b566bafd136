"""What the other members' settings say about a member, on hosts and in a StatefulSet. No I/O.

Invariant: a value is suggested only if they all have it, apart from their own names or addresses.
"""

import re
from collections.abc import Sequence
from typing import NamedTuple

from requorum.etcd.config.traced import UNKNOWN
from requorum.etcd.config.values import IDENTITY

ORIGIN = "the other members"
_OWN_LABEL = "$HOSTNAME"
"""Stands for a member's label in a pattern. `init` saves patterns in the inventory."""


class MemberValue(NamedTuple):
    label: str
    """What distinguishes the member in this setting: its name, its pod's name or its address."""
    value: str


def generalize(setting: str, members: Sequence[MemberValue], *, will_verify: bool = False) -> str:
    """Return the pattern of a setting that holds for every member, or `UNKNOWN`.

    With `will_verify`, the caller looks for evidence of the value on the member's own host.
    """
    patterns = set()
    for label, value in members:
        if label and setting != "initial-cluster":  # That lists every member.
            patterns.add(re.sub(rf"(?<![^\W_]){re.escape(label)}(?![^\W_])", _OWN_LABEL, value))
        else:
            patterns.add(value)
    if len(patterns) != 1:
        return UNKNOWN
    [pattern] = patterns
    if setting in IDENTITY and _OWN_LABEL not in pattern:
        return UNKNOWN
    # If only etcd-0 shows /data/node0, that says nothing about the others.
    has_ordinal = setting.endswith(("-dir", "-file")) and members[0].label.rpartition("-")[2] in pattern
    if has_ordinal and len(members) == 1 and not will_verify:
        return UNKNOWN
    return pattern


def specialize(pattern: str, label: str) -> str:
    """Return a pattern's value for one member. It is unknown if it needs a label, and that is empty."""
    return pattern.replace(_OWN_LABEL, label or UNKNOWN)
