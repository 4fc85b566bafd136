"""Today's code reads every field of the markers that a release writes on a host, for any kind of run."""

import json
import subprocess
import sys
from pathlib import Path

import pytest

from requorum.hosts.facts import marker
from requorum.hosts.procedures.registry import REPAIRS
from tests.releases import RELEASES, check_out
from tests.unit.compat.stored_values import assert_keeps

# The release runs this. No field has its default, so a field that is no longer read makes a difference.
WRITER = """
import dataclasses, importlib, json, os, pathlib, types, typing

[path] = [path for path in pathlib.Path("requorum").glob("**/facts/mark*.py") if "statefulset" not in path.parts]
module = importlib.import_module(".".join(path.with_suffix("").parts))
assert module.__file__.startswith(os.getcwd())
Marker = getattr(module, "Marker", None) or module.Mark

def fill(kind, name, default=None):
    origin, arguments = typing.get_origin(kind), typing.get_args(kind)
    if origin in (types.UnionType, typing.Union):
        return fill(arguments[0], name)
    if origin is typing.Literal:
        return arguments[-1]
    if origin is tuple:
        return tuple(fill(argument, name) for argument in arguments if argument is not ...)
    if not dataclasses.is_dataclass(kind):
        return {str: name, int: len(name), bool: default is not True}[kind]
    hints = typing.get_type_hints(kind)
    values = {}
    for field in dataclasses.fields(kind):
        if field.name != name or kind is not Marker:  # Only one marker is nested.
            values[field.name] = fill(hints[field.name], field.name, field.default)
    return kind(**values)

paths = {name: value for name, value in vars(module).items() if name.endswith("PATH")}
print(json.dumps({"text": fill(Marker, "").text(), "paths": paths}))
"""


@pytest.mark.slow
@pytest.mark.parametrize("commit", RELEASES)
def test_the_marker_is_found_and_read_whole(commit: str, tmp_path: Path) -> None:
    checkout = check_out(commit, tmp_path, "requorum")
    written = json.loads(subprocess.check_output([sys.executable, "-c", WRITER], cwd=checkout))
    assert {"PATH", "FORCED_PATH"} <= written["paths"].keys()
    for name, path in written["paths"].items():
        assert getattr(marker, name) == path
    then = json.loads(written["text"])
    assert then["earlier"]["found"]
    assert_keeps(json.loads(marker.parse(written["text"]).text()), then)


def test_every_repair_that_a_release_can_begin_is_known() -> None:
    released = {"histories", "certificates", "unforce", "replace", "nospace", "quota", "start", "settings"}
    assert released <= {repair.name for repair in REPAIRS}
