"""The names by which an operator refers to site steps and their files."""

import re
from collections.abc import Collection
from dataclasses import dataclass

from requorum.audit.journal.file import SITE_PREFIX
from requorum.common import invocation
from requorum.common.decisions import Decisions

CONFTEST = "conftest.py"


@dataclass(frozen=True)
class StepName:
    """A site step, on all its hosts and with all its parameters."""

    file: str
    """The file as step ids have it, such as ``site/runbook/test_pager.py``."""
    test: str
    """The function. The name of a method starts with its class, as in ``TestPager::test_page``."""

    @classmethod
    def parse(cls, step_id: str) -> StepName:
        """Return the name in the step id or the node id of a site step."""
        file, _, test = step_id.removeprefix(SITE_PREFIX).partition("::")
        return cls(file, re.split(r"[(\[]", test)[0])

    @property
    def full(self) -> str:
        """``FILE::NAME``, which no other step has."""
        return f"{self.file}::{self.test.removeprefix('test_')}".replace("::test_", "::")

    def is_called(self, given: str) -> bool:
        """Return whether this is the step's NAME or FILE::NAME. The file's directories and `test_` are optional."""
        spellings = (f"/{self.full}", f"/{self.file}::{self.test}")
        return any(spelling.endswith((f"::{given}", f"/{given}")) for spelling in spellings)

    def shorten(self, known: Collection[StepName]) -> str:
        """Return NAME, or FILE::NAME if another of the known steps has that name too."""
        name = self.full.rpartition("::")[2]
        is_shared = any(other != self and other.is_called(name) for other in known)
        return self.full if is_shared else name

    def find_skip(self, skipped: Collection[str]) -> str:
        """Return the value of `--skip-step` that names this step; empty if there is none."""
        return next((given for given in skipped if self.is_called(given)), "")


def without_separators(text: str) -> str:
    """Return text for a step id, in which brackets enclose only the host."""
    return text.replace("[", "(").replace("]", ")").replace("::", ":")


def is_file_named(file: str, names: Collection[str]) -> bool:
    """Return whether a file is among these. A directory ends with a slash, and a conftest.py stands for its directory."""
    for name in names:
        directory = name.removesuffix(CONFTEST)
        if file == name or (directory.endswith("/") and file.startswith(directory)):
            return True
    return False


def offer_skip(names: Collection[str]) -> str:
    """Return advice that ends with the operator's command, with `--skip-step` for these steps or files."""
    command = invocation.again(Decisions(skip_step=tuple(names)))
    return f"To go on without `{'`, `'.join(names)}`, run:\n  {command}"


def describe_skip(given: str) -> str:
    """Return what a value of `--skip-step` leaves out."""
    if "::" not in given and given.endswith(("/", ".py")):
        return f"Every site step in {given.removesuffix(CONFTEST)}"
    return f"The site step `{given}`"
