"""The table of symptoms lists the situations that `requorum explain` knows.

To regenerate it: python -m tests.unit.docs.test_symptom_table
"""

import re
from pathlib import Path

from requorum.offline.logs.situations import SITUATIONS

PAGE = Path(__file__).parents[3] / "docs/guides/symptoms.md"
HEADER = "| Message | Likely situation |\n|---|---|\n"


def updated_page() -> str:
    rows = []
    # Most readers look for the lost quorum. The other situations keep their rank.
    for situation in sorted(SITUATIONS, key=lambda situation: situation.name != "no-leader"):
        examples = ", ".join(f"`{example}`" for example in situation.examples)
        rows.append(f"| {examples} | [{situation.title}]({situation.page.removeprefix(PAGE.name)}) |\n")
    before, after = re.split(rf"{re.escape(HEADER)}(?:\|.*\n)*", PAGE.read_text(encoding="utf-8"))
    return before + HEADER + "".join(rows) + after


def test_the_table_is_current() -> None:
    assert PAGE.read_text(encoding="utf-8") == updated_page(), __doc__


def test_the_table_begins_with_the_lost_quorum_and_the_case_with_a_deadline() -> None:
    first, second, *_ = PAGE.read_text(encoding="utf-8").partition(HEADER)[2].splitlines()
    assert first.startswith("| `no leader`")
    assert first.endswith("](outage.md) |")
    assert "Files were deleted under a running etcd" in second
    assert SITUATIONS[0].name == "files-deleted"


if __name__ == "__main__":
    PAGE.write_text(updated_page(), encoding="utf-8")
