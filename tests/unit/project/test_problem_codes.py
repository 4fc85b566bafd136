"""Every problem code is documented with its kind, is named by a test that needs no lab, and can reach the operator."""

import ast
import re
from pathlib import Path

import pytest

from requorum.cli.explain import PAGE, read_explanations, split_kinds
from tests.unit.docs.sources import PROJECT, SOURCE
from tests.unit.project.rule_checks import find_unused_rules, find_withheld_advice

TESTS = Path(__file__).parents[2]
KINDS = {code: split_kinds(entry)[0] for code, entry in read_explanations().items()}
COMMANDS = {
    "invocation.command",
    "invocation.instead",
    "invocation.again",
    "restore_command",
    "resume_command",
    "salvage_command",
}
COMMANDS |= {"invocation.plain", "self.advise_finishing", "self._provider.advice.keeping"}
MAKERS = {"Problem": False, "refusal": False, "check_room": False, "ask_for_new_name": False, "ask_for_salvage": True}
"""What takes a code and returns a problem, and whether that always has flags."""


def of_kind(kind: str) -> set[str]:
    return {code for code, kinds in KINDS.items() if kind in kinds}


def offers_in(source: str) -> set[tuple[str, str]]:
    """Return the code of each `Problem` with what it offers: "flags", a "command", or "".

    A command counts if the function words it, itself or with another function of its module.
    """
    found = set()
    scopes = [one for top in ast.parse(source).body for one in (top.body if isinstance(top, ast.ClassDef) else [top])]
    constants = [(ast.unparse(one.targets[0]), one.value) for one in scopes if isinstance(one, ast.Assign)]
    calls = {one: [(ast.unparse(n.func), n) for n in ast.walk(one) if isinstance(n, ast.Call)] for one in scopes}
    helpers = {getattr(one, "name", "") for one in scopes if COMMANDS & dict(calls[one]).keys()}
    for scope, made in calls.items():
        assigned = [(ast.unparse(n.targets[0]), n.value) for n in ast.walk(scope) if isinstance(n, ast.Assign)]
        assigned += constants
        has_command = any(name in COMMANDS | helpers for name, _ in made)
        adds_flags = any(word.arg == "decisions" for name, call in made if name == "replace" for word in call.keywords)
        for name, call in (one for one in made if one[0] in MAKERS and one[1].args):
            if name == "refusal" and not isinstance(call.args[0], ast.Constant):  # another function of that name
                continue
            values = [call.args[0], *(value for target, value in assigned if target == ast.unparse(call.args[0]))]
            has_flags = MAKERS[name] or len(call.args) > 4 or any(one.arg == "decisions" for one in call.keywords)
            found |= {
                (code.value, "flags" if has_flags or adds_flags else "command" if has_command else "")
                for value in values
                for code in ast.walk(value)
                if isinstance(code, ast.Constant) and isinstance(code.value, str)
            }
    return found


@pytest.fixture(scope="module")
def offers() -> set[tuple[str, str]]:
    sources = (path.read_text(encoding="utf-8") for path in SOURCE)
    return {
        offer for source in sources if any(f"{maker}(" in source for maker in MAKERS) for offer in offers_in(source)
    }


def test_every_entry_has_a_kind_that_the_page_defines() -> None:
    defined = re.findall(r"^\| ([a-z ]+) \| .+\. \|$", PAGE.read_text(encoding="utf-8").lower(), re.M)
    assert [code for code, kinds in KINDS.items() if not kinds or set(kinds) - set(defined)] == []
    assert "manual" not in defined


def test_a_documented_code_is_in_the_source(offers: set[tuple[str, str]]) -> None:
    assert {code for code, _ in offers} == set(KINDS)


def test_a_decision_offers_flags_or_a_command(offers: set[tuple[str, str]]) -> None:
    assert of_kind("decision") - {code for code, offer in offers if offer} == set()
    assert {code for code, offer in offers if offer == "flags"} - of_kind("decision") == set()


@pytest.mark.parametrize(
    ("rest", "offer"),
    [("'Add --lost.'", ""), ("'', lost", "flags"), ("decisions=lost", "flags"), ("salvage_command()", "command")],
)
def test_an_offer_is_recognized(rest: str, offer: str) -> None:
    assert offers_in(f"Problem('a-b', '', '', {rest})") == {("a-b", offer)}


def codes_in(source: str) -> set[str]:
    """Return the strings that may be codes: whole literals, and words in brackets, which is how a code is printed.

    Comments and docstrings do not count, and neither does a `Problem` that a test creates itself.
    """
    found, pending = set[str](), list[ast.AST]([ast.parse(source)])
    while pending:
        match node := pending.pop():
            case ast.Expr(value=ast.Constant()) | ast.Call(func=ast.Name(id="Problem")):
                pass
            case ast.Constant(value=str(text)):
                found.update([text, *re.findall(r"\[([a-z0-9-]+)\]", text)])
            case _:
                pending.extend(ast.iter_child_nodes(node))
    return found


def test_every_code_appears_in_a_test() -> None:
    codes = set(KINDS)
    assert codes
    for directory in ("unit", "plugin"):
        for path in (TESTS / directory).rglob("*.py"):  # A shared helper may have the assertion.
            source = path.read_text(encoding="utf-8")
            if any(code in source for code in codes):  # parsing every file would take seconds
                codes -= codes_in(source)
    assert not codes, f"Provoke each of these problems in a test, and assert its code: {', '.join(sorted(codes))}"


@pytest.mark.parametrize(
    ("source", "counts"),
    [
        ("assert problem.code == 'a-b'", True),
        ("assert f'[a-b] {host}' in output", True),
        ("assert problem.code == 'a-b-c'", False),
        ("# 'a-b'", False),
        ("'''Reports [a-b].'''", False),
        ("require([Problem('a-b', '', '')])", False),
    ],
)
def test_a_mere_mention_does_not_count(source: str, counts: bool) -> None:
    assert ("a-b" in codes_in(source)) is counts


@pytest.fixture(scope="module")
def sources() -> dict[str, str]:
    """The text of each module of every deployment, by its name."""
    texts = {}
    for path in SOURCE:
        module = ".".join(path.relative_to(PROJECT).with_suffix("").parts)
        texts[module.removesuffix(".__init__")] = path.read_text(encoding="utf-8")
    return texts


def test_every_rule_is_applied(sources: dict[str, str]) -> None:
    unused = find_unused_rules(sources)
    assert not unused, f"Add each of these to a list of rules, call it, or delete it: {', '.join(unused)}"


@pytest.mark.parametrize(
    ("own_module", "other_module", "unused"),
    [
        ("", "", ["hosts.rules.is_late"]),
        ("# is_late", "# from hosts.rules import is_late", ["hosts.rules.is_late"]),
        ("", "from k3s.rules import is_late", ["hosts.rules.is_late"]),
        ("", "from k3s import rules\nrules.is_late()", ["hosts.rules.is_late"]),
        ("FIRST: Sequence[Rule] = (is_late,)", "", ["hosts.rules.FIRST"]),
        ("FIRST: Sequence[Rule] = (is_late,)", "from hosts import rules\napply(rules.FIRST)", []),
        ("", "from hosts.rules import is_late", []),
        ("class Repair:\n def check(self): refuse_if(is_late())", "", ["hosts.rules.check"]),
        ("class Repair:\n def check(self): refuse_if(is_late())", "repair.check()", []),
    ],
)
def test_an_unused_rule_is_recognized(own_module: str, other_module: str, unused: list[str]) -> None:
    rules = f"def is_late() -> list[Problem]: return is_late()\n{own_module}"
    assert find_unused_rules({"hosts.rules": rules, "hosts.diagnose": other_module}) == unused


def test_no_advice_is_withheld_for_lack_of_evidence(sources: dict[str, str]) -> None:
    withheld = []
    for module, source in sources.items():
        if "Problem" in source or ".offering(" in source:
            withheld += [f"{module}, line {line}" for line in find_withheld_advice(source)]
    assert not withheld, f"Give these problems the `evidence` that `may_advise` requires: {'; '.join(withheld)}"


@pytest.mark.parametrize(
    ("statement", "is_withheld"),
    [
        ("Problem('a-b', '', '', '', lost)", True),
        ("Problem('a-b', '', '', decisions=lost, evidence=Evidence.CONFLICTING_DATA)", True),
        ("Problem('a-b', '', '', '', lost, Evidence.UNREACHABLE_HOST)", False),
        ("Problem('a-b', '', '', '', flags_for(LossKind.OPEN_FILES))", True),
        ("Problem('a-b', '', '', '', Decisions(quota=1))", False),
        ("Problem('a-b', '', '', '', unknown_flags)", True),
        ("problem.offering(lost, '')", True),
        ("replace(problem, decisions=lost)", True),
        ("replace(problem, evidence=Evidence.UNREACHABLE_HOST).offering(lost, '')", False),
    ],
)
def test_withheld_advice_is_recognized(statement: str, is_withheld: bool) -> None:
    source = f"def rule():\n lost = Decisions(lost=('a',))\n problem = Problem('a-b', '', '')\n {statement}"
    assert find_withheld_advice(source) == ([4] if is_withheld else [])
