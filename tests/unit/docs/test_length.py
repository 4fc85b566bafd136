"""The manual for operators stays short."""

from tests.unit.docs.sources import PROJECT

MAX_WORDS = 32_000
DESIGN = PROJECT / "docs/design"
PROBLEM_CODES = PROJECT / "docs/reference/problems.md"


def test_the_pages_for_operators_stay_within_their_limit() -> None:
    """The design pages are for contributors, and `explain` prints the problem codes one at a time."""
    words = {}
    for page in (PROJECT / "README.md", *PROJECT.glob("docs/**/*.md")):
        if page != PROBLEM_CODES and DESIGN not in page.parents:
            words[str(page.relative_to(PROJECT))] = len(page.read_text(encoding="utf-8").split())
    assert "docs/guides/outage.md" in words
    total = sum(words.values())
    assert total <= MAX_WORDS, (
        f"Leave out a rare case, or move a method to docs/design/. The words of each page: {words}"
    )
