"""The map of the lab agrees with the lab's files."""

import re

from tests.unit.docs.sources import PROJECT

LAB = PROJECT / "lab"
MAP = (LAB / "README.md").read_text(encoding="utf-8")


def find_paths(text: str) -> set[str]:
    return set(re.findall(r"`([\w/]+(?:\.py|\.sh|/))`", text))


def test_the_table_lists_every_module_and_package() -> None:
    modules = {path.name for pattern in ("[!_]*.py", "*.sh") for path in LAB.glob(pattern)}
    packages = {f"{path.parent.name}/" for path in LAB.glob("*/__init__.py")}
    table = MAP.partition("\n## Modules\n")[2].partition("\n## ")[0]
    assert find_paths(table) == modules | packages


def test_every_path_in_the_map_exists() -> None:
    paths = find_paths(MAP)
    assert "drawn/faults.py" in paths
    assert [path for path in paths if not (LAB / path).exists()] == []
