"""The last release and today's code run the same commands on the same data. What scripts read must remain."""

import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from lab import Lab
from tests.plugin.machine_output import document_of, samples
from tests.rehearsal.helpers.lost_keys import delete_keys, with_damaged_pages
from tests.rehearsal.helpers.released_runs import Release, python_in
from tests.rehearsal.helpers.restores import back_up, fill, put
from tests.releases import PROJECT

TESTED_VALUES = (".schema", ".command", ".exit", ".class", ".verdict", ".kind", ".auth", ".starts", ".codes[]")
"""Scripts test the values of these fields. Of the others, only the type is compared."""


def fields_of(value: object, path: str) -> Iterator[str]:
    """Yield the path and the type of everything in a JSON document, and the values that scripts test."""
    yield path
    if value is not None:
        yield f"{path}: {value if path.endswith(TESTED_VALUES) else type(value)}"
    if isinstance(value, dict):
        for name, inner in value.items():
            yield from fields_of(inner, f"{path}.{name}")
    elif isinstance(value, list):
        for inner in value:
            yield from fields_of(inner, f"{path}[]")


class Comparison:
    """Runs commands with a release and with today's code, in one directory."""

    def __init__(self, release: Release, directory: Path) -> None:
        self.release = release
        self.directory = directory

    def __call__(self, line: str, exit: int = 0) -> tuple[dict, dict]:
        """Assert that today's output has all that the release's has. Return the release's document, and today's.

        In the line, `{side}` becomes `then` or `now`, so that each writes its own files.
        """
        documents, found = [], []
        for side, checkout in (("then", self.release.checkout), ("now", PROJECT)):
            variables = {"PYTHONPATH": str(checkout), "PYTHONDONTWRITEBYTECODE": ""}
            documents.append(document_of(self.directory, line.format(side=side), exit, **variables))
            metrics = samples(self.directory / f"{side}.prom") if "--prometheus" in line else ()
            found.append({*fields_of(documents[-1], ""), *metrics})
        assert list(self.release.checkout.glob("requorum/cli/__pycache__/json_output.*")), "the release did not run"
        assert found[0] - found[1] == set(), line
        return documents[0], documents[1]

    def columns(self, path: str | Path) -> list[list[str]]:
        """Return the first two columns of a list of keys, without its comments."""
        lines = (self.directory / path).read_text(encoding="utf-8").splitlines()
        return [line.split("\t")[:2] for line in lines if not line.startswith("#")]


@pytest.fixture
def compare(release: Release, tmp_path: Path) -> Comparison:
    return Comparison(release, tmp_path)


def test_the_json_fields_and_metrics_of_the_release_remain(lab3: Lab, compare: Comparison) -> None:
    inventory = f"-i {lab3.inventory_path}"
    fill(lab3)
    backup, _ = compare(f"backup {inventory}")
    compare(f"verify {backup['directory']}")
    compare(f"check {inventory} --prometheus {{side}}.prom")
    lab3.break_hosts(["etcd-1", "etcd-2"], "destroyed", reboot_survivor=True)
    plan, _ = compare(f"plan {inventory}")
    compare(f"verify {plan['directory']}")
    compare(f"recover {inventory} --survivor etcd-1.example.com", 6)
    compare("abort -i missing.yaml", 4)


def test_the_output_about_a_deletion_remains(lab3: Lab, compare: Comparison) -> None:
    inventory = f"-i {lab3.inventory_path}"
    fill(lab3)
    options = " ".join(delete_keys(lab3))
    history, _ = compare(f"history {inventory}")
    assert history["ranges"]
    assert any(deletion["undelete_command"] for deletion in history["deletions"])
    plans = compare(f"plan {inventory} {options}")
    then, now = (compare.columns(Path(plan["directory"], "undelete-keys.txt")) for plan in plans)
    assert (len(then), now) == (50, then)


def test_the_output_about_damaged_files_remains(lab3: Lab, compare: Comparison) -> None:
    """The salvage gets a database without its WAL, so that some keys are uncertain."""
    with_damaged_pages(lab3)
    members = [lab3.data_directory(host) for host in lab3.hosts]
    compare(f"inspect {' '.join(map(str, members))}", 1)
    compare(f"history {members[0]}")
    shutil.copy(members[0] / "member/snap/db", compare.directory)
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


def test_the_output_of_get_and_diff_remains(lab3: Lab, compare: Comparison) -> None:
    host = lab3.hosts[0]
    fill(lab3)
    put(lab3, host, b"/changed", b"old")
    old = back_up(lab3, compare.directory / "old")
    delete_keys(lab3)
    put(lab3, host, b"/changed", b"new")
    put(lab3, host, b"/added", b"new")
    new = back_up(lab3, compare.directory / "new")
    compare(f"diff {old} {old}")
    then, now = compare(f"diff {old} {new}", 1)
    for field in ("added", "removed", "changed"):
        assert now[field] == then[field] != []
    for options in ("", "--keys-only", "--print-value-only", "-w json", "--count-only -w fields"):
        command = ["-m", "requorum", "get", new, "/", "--prefix", *options.split()]
        assert python_in(PROJECT, *command) == compare.release.python(*command)
