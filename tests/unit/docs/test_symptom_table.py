"""The outage guide's table of symptoms lists the situations that `requorum explain` knows.

To regenerate it: python -m tests.unit.docs.test_symptom_table
"""

from __future__ import annotations

import re
from pathlib import Path

from requorum.offline.logs.situations import SITUATIONS

PAGE = Path(__file__).parents[3] / "docs/guides/outage.md"
HEADER = "| Message | Likely situation |\n|---|---|\n"


def updated_page() -> str:
    rows = []
    for situation in SITUATIONS:
        examples = ", ".join(f"`{example}`" for example in situation.examples)
        title = situation.title
        if not situation.page.startswith("outage.md"):
            title = f"[{title}]({situation.page})"
        elif not situation.page.endswith(
            "#read-the-verdict"
        ):  # That section follows anyway, and is about no one fault.
            title = f"[{title}]({situation.page.removeprefix('outage.md')})"
        rows.append(f"| {examples} | {title} |\n")
    before, after = re.split(rf"{re.escape(HEADER)}(?:\|.*\n)*", PAGE.read_text(encoding="utf-8"))
    return before + HEADER + "".join(rows) + after


def test_the_table_is_current() -> None:
    assert PAGE.read_text(encoding="utf-8") == updated_page(), __doc__


def test_the_guide_begins_with_the_four_commands_and_the_case_with_a_deadline() -> None:
    beginning = "\n".join(PAGE.read_text(encoding="utf-8").splitlines()[:20])
    assert re.findall(r"(?m)^requorum (\w+)", beginning) == ["init", "plan", "recover", "check"]
    assert "files were deleted under a running etcd" in beginning
    assert SITUATIONS[0].name == "files-deleted"


if __name__ == "__main__":
    PAGE.write_text(updated_page(), encoding="utf-8")
