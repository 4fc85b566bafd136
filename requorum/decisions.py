"""The decisions that only the operator can make, and the flags that express them."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterable
from dataclasses import dataclass
from fractions import Fraction

FLAGS = {
    "lost": ("HOST", "declare this host, or a member without one, lost"),
    "survivor": ("HOST", "keep this host's data"),
    "accept-loss": ("", "give up writes that the survivor or snapshot lacks"),
    "accept-failover": ("", "let Patroni promote a node that may lack data"),
    "accept-no-auth": ("", "let a rescue turn authentication off"),
    "accept-difference": ("KIND", "continue after this comparison of keys has failed"),
    "fence": ("", "if refused, still fence emptied and removed members"),
    "replace": ("HOST", "replace this host's member; may be repeated"),
    "quota": ("SIZE", "raise etcd's quota to this size, such as 8GiB"),
}
"""For each flag, the name of its value, if it takes one, and its help."""

DIFFERENCES = ("v3", "v2", "v2-memory", "bump")
"""The comparisons that `--accept-difference` can name. Accepting one says nothing about the others."""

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

    @classmethod
    def parse(cls, flags: Iterable[str]) -> Decisions:
        """Return the decisions with these `flags`. A flag that this version does not know decides nothing."""
        pairs = [flag.partition(" ")[::2] for flag in flags]
        last = dict(pairs)
        return cls(
            lost=tuple(value for name, value in pairs if name == "--lost"),
            survivor=last.get("--survivor", ""),
            accept_loss="--accept-loss" in last,
            accept_failover="--accept-failover" in last,
            replace=tuple(value for name, value in pairs if name == "--replace"),
            differences=tuple(value for name, value in pairs if name == "--accept-difference"),
            accept_no_auth="--accept-no-auth" in last,
            fence="--fence" in last,
            quota=parse_size(last.get("--quota", "")),
        )

    @property
    def flags(self) -> tuple[str, ...]:
        """Each flag with its value, such as `--lost etcd-1`. Journals, plans and markers store this form."""
        return (
            *(f"--lost {name}" for name in self.lost),
            *([f"--survivor {self.survivor}"] if self.survivor else []),
            *(["--accept-loss"] if self.accept_loss else []),
            *(["--accept-failover"] if self.accept_failover else []),
            *(["--accept-no-auth"] if self.accept_no_auth else []),
            *(f"--accept-difference {kind}" for kind in self.differences),
            *(["--fence"] if self.fence else []),
            *(f"--replace {name}" for name in self.replace),
            *([f"--quota {_format_size(self.quota)}"] if self.quota else []),
        )

    def __or__(self, later: Decisions) -> Decisions:
        """Return both sets of decisions. The later one wins where they contradict each other."""
        is_dropped = self.survivor in (*later.lost, *later.replace)
        survivor = later.survivor or ("" if is_dropped else self.survivor)
        return Decisions(
            lost=tuple(sorted({*self.lost, *later.lost} - {survivor})),
            survivor=survivor,
            accept_loss=self.accept_loss or later.accept_loss,
            replace=tuple(sorted({*self.replace, *later.replace} - {survivor})),
            accept_failover=self.accept_failover or later.accept_failover,
            differences=tuple(sorted({*self.differences, *later.differences})),
            accept_no_auth=self.accept_no_auth or later.accept_no_auth,
            fence=self.fence or later.fence,
            quota=later.quota or self.quota,
        )

    def __bool__(self) -> bool:
        return bool(self.flags)

    def __str__(self) -> str:
        return shlex.join(word for flag in self.flags for word in flag.split(" ", 1))


UNDECIDED = Decisions()


def parse_size(text: str) -> int:
    """Return the bytes in a size, or 0 if it is invalid. As in coreutils, G and GiB are binary, and GB is decimal."""
    found = _SIZE.fullmatch(text.strip().upper())
    if found is None:
        return 0
    base, power = 1000 if found[3] == "B" else 1024, " KMGT".index(found[2] or " ")
    return int(Fraction(found[1]) * base**power)


def _format_size(size: int) -> str:
    return next(f"{size // factor}{unit}" for unit, factor in _UNITS.items() if size % factor == 0)
