"""The commits that count as released. CONTRIBUTING.md says what is promised about them."""

import subprocess
from pathlib import Path

from tests import needs

RELEASES = (
    "ca055b3",
    "beb47358",
    "a9134f2f",
    "f2f98ca6",
    "644bc64f",
    "57391da8",
    "569b4a7a",
    "c4f00eea",
    "6954dd22",
    "3775ff8b",
    "7c1d329c",
    "c3a9aa69",
)
FIRST, SECOND, THIRD, FOURTH, FIFTH, SIXTH, SEVENTH, EIGHTH, NINTH, TENTH, ELEVENTH = RELEASES[:11]
LAST = RELEASES[-1]
"""The only release that runs in the rehearsals."""
PROJECT = Path(__file__).parents[1]


def check_out(commit: str, directory: Path, *paths: str) -> Path:
    """Unpack a release, or only these paths of it, into a new subdirectory of `directory`. Return that subdirectory."""
    needs.require_program("git")
    archive = subprocess.run(["git", "archive", commit, *paths], cwd=PROJECT, capture_output=True, check=False)
    if archive.returncode != 0:
        needs.skip_outside_ci(f"needs a clone with the full history ({archive.stderr.decode().strip()})")
    checkout = directory / commit
    checkout.mkdir()
    subprocess.run(["tar", "-x"], cwd=checkout, input=archive.stdout, check=True)
    return checkout
