"""The key `steps:`."""

from pathlib import Path

import pytest

from requorum.inventory import Inventory, InventoryError, load


def load_steps(directory: Path, steps: str) -> Inventory:
    for name in ("site/runbook", "team/checks", "empty"):
        (directory / name).mkdir(parents=True)
    path = directory / "prod.yaml"
    path.write_text(f"cluster: prod\netcd: {{hosts: {{a: {{}}}}}}\nsteps: {steps}\n")
    return load(path)


@pytest.mark.parametrize(
    ("steps", "names"),
    [("[]", []), ("site", ["site"]), ("[team, site/]", ["team", "site"]), ("[site, ./team/../site]", ["site"])],
)
def test_directories_start_at_the_inventory(tmp_path: Path, steps: str, names: list[str]) -> None:
    assert load_steps(tmp_path, steps).steps == tuple(tmp_path.resolve() / name for name in names)


def test_a_missing_or_empty_directory_is_left_to_the_run(tmp_path: Path) -> None:
    assert [path.name for path in load_steps(tmp_path, "[missing, empty]").steps] == ["missing", "empty"]


@pytest.mark.parametrize(
    ("steps", "message"),
    [
        ("prod.yaml", "found the file "),
        ("site/runbook", "write the directory above it"),
        ("{a: b}", "found a mapping"),
    ],
)
def test_other_paths_are_refused(tmp_path: Path, steps: str, message: str) -> None:
    with pytest.raises(InventoryError) as caught:
        load_steps(tmp_path, steps)
    (problem,) = caught.value.problems
    assert (problem.line, problem.field) == (3, "steps")
    assert message in str(problem)
