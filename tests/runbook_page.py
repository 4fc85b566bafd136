"""Read the table of the ordinary recovery in runbook/README.md."""

import re
from dataclasses import dataclass
from pathlib import Path

PAGE = (Path(__file__).parents[1] / "runbook/README.md").read_text(encoding="utf-8")
WITH_BUMP, WITHOUT_BUMP, LARGE = "with a bump", "without a bump", "with large data"


@dataclass(frozen=True)
class Row:
    stage: str
    number: str
    title: str
    hosts: str
    only: str
    changes: str
    guide: str

    @property
    def fragments(self):
        """The commands and file names that the row gives as code."""
        return re.findall(r"`(.+?)`", self.changes)

    def select(self, survivor, others, control_node):
        """Return the row's hosts, given those of a recovery."""
        hosts = {"control node": [control_node], "survivor": [survivor], "others": others, "all": [survivor, *others]}
        return hosts[self.hosts]


def read_rows(*conditions):
    """Return the rows that apply to every recovery, and those that apply under one of these conditions."""
    table = PAGE.partition("| Stage |")[2].partition("\n\n")[0].splitlines()[2:]
    rows = [Row(*(cell.strip() for cell in line.split("|")[1:-1])) for line in table]
    assert {row.only for row in rows} == {"", WITH_BUMP, WITHOUT_BUMP, LARGE}
    return [row for row in rows if row.only in ("", *conditions)]
