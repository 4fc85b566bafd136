"""The decisions that only the operator can make, and the flags that express them."""

import re
import shlex
from collections.abc import Iterable
from dataclasses import dataclass
from fractions import Fraction
from typing import Any

from requorum.common.options import DECISIONS

DIFFERENCES = ("v3", "v2", "v2-memory", "bump")
"""The comparisons that `--accept-difference` can name. Accepting one says nothing about the others."""

_FIELDS = {option.flag: option.attribute for option in DECISIONS} | {"--accept-difference": "differences"}
_SIZE = re.compile(r"([0-9]{1,19}(?:\.[0-9]{1,9})?) ?(?:([KMGT])(I?B?)|B?)")
_UNITS = {"GiB": 2**30, "GB": 10**9, "MiB": 2**20, "MB": 10**6, "": 1}


@dataclass(frozen=True, slots=True)
class Decisions:
    """What the operator has decided, or is asked to decide. Hosts have their names from the inventory.

    `lost` may also have the name or hexadecimal ID of a member whose host is not in the inventory.

    Example:
        str(Decisions(survivor="etcd-0", accept_loss=True))  # --survivor etcd-0 --accept-loss
    """

    lost: tuple[str, ...] = ()
    survivor: str = ""
    accept_loss: bool = False
    replace: tuple[str, ...] = ()
    quota: int = 0
    """The new backend quota in bytes; 0 leaves it as it is."""
    accept_failover: bool = False
    differences: tuple[str, ...] = ()
    fence: bool = False
    accept_no_auth: bool = False
    accept_pause: bool = False
    skip_step: tuple[str, ...] = ()
    retire: tuple[str, ...] = ()
    accept_ca_loss: bool = False

    @classmethod
    def parse(cls, flags: Iterable[str]) -> Decisions:
        """Return the decisions with these `flags`. A flag that this version does not know decides nothing."""
        decided: dict[str, Any] = {}
        for flag, _, value in (text.partition(" ") for text in flags):
            match getattr(UNDECIDED, name := _FIELDS.get(flag, ""), None):
                case bool():
                    decided[name] = True
                case tuple():
                    decided[name] = (*decided.get(name, ()), value)
                case str():
                    decided[name] = value
                case int():
                    decided[name] = parse_size(value)
        return cls(**decided)

    @property
    def flags(self) -> tuple[str, ...]:
        """Each flag with its value, such as `--lost etcd-1`. Journals, plans and markers store this form."""
        flags = []
        for flag, name in _FIELDS.items():
            if not (value := getattr(self, name)):
                continue
            match getattr(UNDECIDED, name):
                case bool():
                    flags.append(flag)
                case tuple():
                    flags += [f"{flag} {argument}" for argument in value]
                case str():
                    flags.append(f"{flag} {value}")
                case int():
                    flags.append(f"{flag} {_format_size(value)}")
        return tuple(flags)

    def __or__(self, later: Decisions) -> Decisions:
        """Return both sets of decisions. The later one wins where they contradict each other."""
        both: dict[str, Any] = {}
        for name in _FIELDS.values():
            old, new = getattr(self, name), getattr(later, name)
            both[name] = tuple(sorted({*old, *new})) if getattr(UNDECIDED, name) == () else new or old
        if not later.survivor and self.survivor in (*later.lost, *later.replace):
            both["survivor"] = ""
        for name in ("lost", "replace"):
            both[name] = tuple(host for host in both[name] if host != both["survivor"])
        return Decisions(**both)

    def __bool__(self) -> bool:
        return bool(self.flags)

    def __str__(self) -> str:
        return shlex.join(word for flag in self.flags for word in flag.split(" ", 1))


UNDECIDED = Decisions()


def parse_size(text: str) -> int:
    """Return the bytes in a size, or 0 if it is invalid. As in coreutils, G and GiB are binary, and GB is decimal."""
    match = _SIZE.fullmatch(text.strip().upper())
    if match is None:
        return 0
    base, power = 1000 if match[3] == "B" else 1024, " KMGT".index(match[2] or " ")
    return int(Fraction(match[1]) * base**power)


def _format_size(size: int) -> str:
    return next(f"{size // factor}{unit}" for unit, factor in _UNITS.items() if size % factor == 0)
