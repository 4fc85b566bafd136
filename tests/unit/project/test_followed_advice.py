"""The advice of the commonest problem codes is followed in rehearsals."""

import re
from pathlib import Path

PROJECT = Path(__file__).parents[3]
COMMONEST = 40


def test_the_advice_of_the_commonest_codes_is_followed():
    followed = set()
    for path in (PROJECT / "tests/rehearsal").rglob("test_*.py"):
        for arguments in re.findall(r"mark\.follows\(([^)]*)\)", path.read_text(encoding="utf-8")):
            followed.update(re.findall(r'"([a-z0-9-]+)"', arguments))
    documented = re.findall(
        r"^### `?([a-z0-9-]+)", (PROJECT / "docs/reference/problems.md").read_text("utf-8"), re.MULTILINE
    )
    assert followed <= set(documented)
    assert len(followed) >= COMMONEST
