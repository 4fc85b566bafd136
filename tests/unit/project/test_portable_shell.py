"""Scripts for hosts avoid the forms that uutils gets wrong."""

import re
from pathlib import Path

import pytest

import requorum

REPLACEMENTS = {
    r"(xargs( -\w+)*|-exec) sync\b": "SYNC_PROGRAM",
    r"date [^)\n]*%\dN": "%N, and divide",
    r"chroot .* / test ": "the test that is built into bash",
}


@pytest.mark.parametrize("pattern", REPLACEMENTS)
def test_no_script_has_the_form(pattern):
    package = Path(requorum.__file__).parent
    for path in [*package.rglob("*.py"), *package.rglob("*.sh")]:
        assert not re.search(pattern, path.read_text()), f"{path}: use {REPLACEMENTS[pattern]}"
