"""Each file in bad/ lists the problems it must cause in its first lines, and causes no others.

``# expect: LINE | FIELD | part of what is found | part of the fix``
"""

import re
from dataclasses import dataclass
from pathlib import Path

import pytest

from requorum.inventory import InventoryError, load
from requorum.inventory.problem import MAX_SHOWN

BAD = Path(__file__).parent / "bad"
FILES = sorted(BAD.glob("*.yaml"))


@dataclass(frozen=True)
class Expected:
    line: int
    field: str
    found: str
    fix: str


def expectations(path: Path) -> list[Expected]:
    rows = [
        line.removeprefix("# expect: ").split(" | ")
        for line in path.read_text().splitlines()
        if line.startswith("# expect: ")
    ]
    return [Expected(int(line), field, found, fix) for line, field, found, fix in rows]


def load_error(path: Path) -> InventoryError:
    with pytest.raises(InventoryError) as caught:
        load(path)
    return caught.value


def test_the_corpus_exists() -> None:
    assert len(FILES) >= 90


@pytest.mark.parametrize("path", FILES, ids=lambda path: path.stem)
def test_each_problem_is_reported_with_its_line_field_and_fix(path: Path) -> None:
    problems = list(load_error(path).problems)
    for expected in expectations(path):
        matching = [
            problem
            for problem in problems
            if (problem.line, problem.field) == (expected.line, expected.field)
            and expected.found in problem.found
            and expected.fix in problem.fix
        ]
        assert matching, f"{expected} is not among\n" + "\n".join(map(str, problems))
        problems.remove(matching[0])
    assert not problems, "unexpected problems: " + "\n".join(map(str, problems))


@pytest.mark.parametrize("path", FILES, ids=lambda path: path.stem)
def test_the_message_has_one_line_for_each_problem_in_the_order_of_the_file(path: Path) -> None:
    error = load_error(path)
    lines = str(error).split("\n")
    assert len(lines) == len(error.problems)
    for line in lines:
        assert re.fullmatch(rf"{re.escape(str(path))}:[1-9]\d*: \S.*: expected .+, found .+; fix: .+", line)
        assert line.isprintable()
    assert [problem.line for problem in error.problems] == sorted(problem.line for problem in error.problems)


STATEFULSET = "cluster: prod\nstatefulset:\n  context: prod\n  namespace: shop\n  name: etcd\n"


def test_only_the_first_of_many_errors_and_warnings_are_printed(tmp_path: Path) -> None:
    path = tmp_path / "prod.yaml"
    keys = [f"key{number}: 1\n" for number in range(200)]
    path.write_text(STATEFULSET + "".join(keys))
    error = load_error(path)
    assert len(error.problems) == len(keys)
    path.write_text(STATEFULSET + "  settings:\n" + "".join(f"    {key}" for key in keys))
    for lines in (str(error).split("\n"), load(path).warnings):
        assert len(lines) == MAX_SHOWN + 1
        assert f"{len(keys) - MAX_SHOWN} more" in lines[-1]


@pytest.mark.parametrize("empty", ["", "''"])
@pytest.mark.parametrize("setting", ["cluster: prod", "context: prod", "namespace: shop", "name: etcd"])
def test_an_empty_required_key_is_not_to_be_left_out(tmp_path: Path, setting: str, empty: str) -> None:
    key = setting.partition(":")[0]
    path = tmp_path / "prod.yaml"
    path.write_text(STATEFULSET.replace(setting, f"{key}: {empty}"))
    [problem] = load_error(path).problems
    assert problem.field.endswith(key)
    assert "leave it out" not in problem.fix
