"""No command asks systemd for a property that RHEL 7's version 219 lacks, unless it handles the absence.

There, `systemctl show` prints the other properties of the first unit only, and exits with 1.
"""

import ast
import re
from contextlib import suppress
from importlib import import_module

import pytest

from lab import rhel7, standins
from requorum.common.shell import shell_script
from tests.releases import FOURTH, PROJECT, check_out

KNOWN = frozenset(standins.text(f"rhel7/{rhel7.PROPERTIES}").split())
UNKNOWN = "UNKNOWN_UNTIL_RUN"
"""Replaces a part of a command that is not a constant. As a property, it is rejected."""

_SHOW = re.compile(r"(?<!`)systemctl(?: +-\S+(?: +[A-Z$]\S*)?)* +show(?![-`\w])[^\n|;&)<>]*")
_PROPERTIES = re.compile(r"(?<!\S)(?:-p *|--property[= ])(\S+)")
_FALLBACK = re.compile(r"\)?\s*\|\|\s*(?:\w+=\$\()?(?:must )?(?=systemctl)")


def evaluate(node, names):
    """Return the text of an expression, with the module's constants filled in."""
    if isinstance(node, ast.JoinedStr):
        return "".join(evaluate(part, names) for part in node.values)
    if isinstance(node, ast.FormattedValue):
        return evaluate(node.value, names)
    if isinstance(node, ast.BinOp) and isinstance(node.op, ast.Add):
        return evaluate(node.left, names) + evaluate(node.right, names)
    if isinstance(node, ast.Tuple | ast.List):
        return " ".join(evaluate(word, names) for word in node.elts)
    if isinstance(node, ast.Constant):
        return str(node.value)
    if isinstance(node, ast.Name | ast.Attribute) or ".join(" in ast.unparse(node):
        with suppress(NameError):
            return str(eval(ast.unparse(node), dict(names)))
    return UNKNOWN


def texts(node, names):
    """Yield the text of every string expression, and of every list of words that begins with systemctl."""
    if isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant):  # a docstring
        return
    words = node.args if isinstance(node, ast.Call) else getattr(node, "elts", [])
    if any(isinstance(word, ast.Constant) and word.value == "systemctl" for word in words):
        yield evaluate(ast.List(words), names)
    if isinstance(node, ast.JoinedStr | ast.BinOp | ast.Constant) and "systemctl" in ast.unparse(node):
        text = evaluate(node, names)
        if "systemctl" in text:
            yield text
            return
    for child in ast.iter_child_nodes(node):
        yield from texts(child, names)


def missing_in(command):
    """Return the properties that a `systemctl show` asks for and that 219 lacks."""
    asked = {name.strip("\"'") for found in _PROPERTIES.findall(command) for name in found.split(",")}
    return (asked or ({UNKNOWN} if UNKNOWN in command else set())) - KNOWN


def is_handled(text, show):
    """Return whether the exit status of a command for one unit is ignored, or a command that 219 accepts follows."""
    if text[: show.start()].endswith("< <(") and show[0].startswith('systemctl show "$unit" -'):
        return True
    fallback = _FALLBACK.match(text, show.end())
    second = fallback and _SHOW.match(text, fallback.end())
    return bool(second) and not missing_in(second[0])


def unhandled(source, names=None):
    """Return the properties whose absence a module does not handle. `names` are its globals, if it can be imported."""
    tree, constants = ast.parse(source), {}
    for node in tree.body:
        if isinstance(node, ast.Assign):
            with suppress(ValueError):
                constants[ast.unparse(node.targets[0])] = ast.literal_eval(node.value)
    return set().union(*map(unhandled_in_script, texts(tree, names or constants)))


def unhandled_in_script(script):
    text = script.replace("\\\n", " ")
    return {name for show in _SHOW.finditer(text) if not is_handled(text, show) for name in missing_in(show[0])}


def test_every_command_works_with_systemd_219():
    found = {}
    for path in (path for top in ("requorum", "runbook", "checks") for path in (PROJECT / top).rglob("*.py")):
        if "systemctl" in (source := path.read_text(encoding="utf-8")):
            parts = path.relative_to(PROJECT).with_suffix("").parts
            names = vars(import_module(".".join(parts))) if parts[0] == "requorum" else None
            found["/".join(parts)] = unhandled(source, names)
    for path in (PROJECT / "requorum").rglob("*.sh"):
        found[str(path.relative_to(PROJECT))] = unhandled_in_script(shell_script(str(path)))
    assert "requorum/k3s/server.sh" in found
    assert {path: names for path, names in found.items() if names} == {}


def test_the_release_that_failed_on_rhel_7_is_rejected(tmp_path):
    path = "requorum/facts/machine/service.py"
    assert unhandled((check_out(FOURTH, tmp_path, path) / path).read_text(encoding="utf-8")) == {"BindPaths"}


@pytest.mark.parametrize(
    ("source", "expected"),
    [
        ('"systemctl show etcd -p User -p MainPID"', set()),
        ('"systemctl show etcd --property=User,NRestarts"', {"NRestarts"}),
        ('"systemctl --no-pager -p NRestarts show etcd"', {"NRestarts"}),
        ('"systemctl show etcd -p " + B; B = "User,NRestarts"', {"NRestarts"}),
        ("""f"systemctl show etcd -p {','.join(B)}"; B = ("User", "NRestarts")""", {"NRestarts"}),
        ('f"systemctl show etcd {B}"; B = "-p NRestarts"', {"NRestarts"}),
        ('run("systemctl", "show", unit, "-p", "NRestarts")', {"NRestarts"}),
        ('lambda name: f"systemctl show etcd -p {name}"', {UNKNOWN}),
        ('"systemctl show etcd -p $name"', {"$name"}),
        ('"a=$(systemctl show etcd -p NRestarts) || a=$(systemctl show etcd -p User)"', set()),
        ('"a=$(systemctl show etcd -p NRestarts) || exit"', {"NRestarts"}),
        ("""'read a < <(systemctl show "$unit" -p NRestarts)'""", set()),
        ("""'read a < <(systemctl show "${units[@]}" -p NRestarts)'""", {"NRestarts"}),
    ],
)
def test_the_ways_to_write_a_command(source, expected):
    assert unhandled(f"A = {source}") == expected
