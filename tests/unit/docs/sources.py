"""The sources that the documentation is compared with."""

import re
from pathlib import Path

PROJECT = Path(__file__).parents[3]
SOURCE = sorted(path for name in ("requorum", "runbook", "checks") for path in (PROJECT / name).rglob("*.py"))


def anchor_of(heading: str) -> str:
    return re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-")


def anchors(page: Path) -> set[str]:
    headings = re.findall(r"^#+ (.+)$", page.read_text(encoding="utf-8"), re.M)
    return {anchor_of(heading) for heading in headings}
