"""What scripts read in the last release's output about etcd's files must remain."""

import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from tests import database_damage
from tests.releases import LAST, PROJECT, check_out
from tests.unit.compat.comparison import Comparison
from tests.unit.hosts.facts.samples import Sample
from tests.unit.safeguards.hazards import BAD_VALUE, CURRENT, OTHER_HISTORY
from tests.unit.safeguards.situation import Data

pytestmark = pytest.mark.slow

SAMPLE = Sample("3.4.23")


@pytest.fixture(scope="module")
def checkout(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return check_out(LAST, tmp_path_factory.mktemp("released"))


@pytest.fixture
def compare(checkout: Path, tmp_path: Path) -> Comparison:
    return Comparison(checkout, tmp_path)


def write_damaged_member(name: str, directory: Path) -> None:
    """Write a recorded member's data directory, in whose database a page of keys is zeros."""
    files = {f"wal/{segment}": content for segment, content in SAMPLE.segments(name)}
    recent_page = SimpleNamespace(choice=lambda pages: pages[-2])  # The loss of an older one leaves no key uncertain.
    files["snap/db"] = database_damage.damage("no-branch", SAMPLE.db(name), recent_page)
    for path, content in files.items():
        file = directory / name / "member" / path
        file.parent.mkdir(parents=True, exist_ok=True)
        with file.open("wb") as stream:  # A segment has 64 MB of zeros, so it is written as a sparse file.
            stream.write(content.rstrip(b"\0"))
            stream.truncate(len(content))


def test_the_output_about_damaged_files_remains(compare: Comparison) -> None:
    """The salvage gets a database without its WAL, so that some keys are uncertain."""
    for name in ("m0", "m1"):
        write_damaged_member(name, compare.directory)
    compare("inspect m0 m1", 1)
    compare("history m0")
    (compare.directory / "m0/member/snap/db").rename(compare.directory / "db")
    inspected, _ = compare("inspect db", 1)
    assert inspected["rescue"]["missing"]
    compare("salvage db -o refused.db", 6)
    salvaged = compare("salvage db -o {side}.db --rescue --accept-loss")
    then, now = (compare.columns(document["uncertain_file"]) for document in salvaged)
    assert then
    assert now == then
    compare("inspect then.db")
    compare("verify then.db")
    compare("inspect missing.db", 4)


@pytest.mark.parametrize(("new", "fields"), [(OTHER_HISTORY, ["added", "removed"]), (BAD_VALUE, ["changed"])])
def test_the_output_of_diff_remains(compare: Comparison, new: Data, fields: list[str]) -> None:
    (compare.directory / "old.db").write_bytes(CURRENT.snapshot())
    (compare.directory / "new.db").write_bytes(new.snapshot())
    then, now = compare("diff old.db new.db", 1)
    for field in fields:
        assert now[field] == then[field] != []


@pytest.mark.parametrize("options", ["", "--keys-only", "--print-value-only", "-w json", "--count-only -w fields"])
def test_the_output_of_get_is_the_same(checkout: Path, tmp_path: Path, options: str) -> None:
    snapshot = tmp_path / "snapshot.db"
    snapshot.write_bytes(SAMPLE.snapshot())
    command = [sys.executable, "-m", "requorum", "get", snapshot, "", "--prefix", *options.split()]
    then = subprocess.check_output(command, cwd=checkout)
    assert then
    assert subprocess.check_output(command, cwd=PROJECT) == then
