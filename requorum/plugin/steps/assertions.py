"""`require`, and plain wording for failed assertions. pytest's own wording shows Python expressions."""

import re
from collections.abc import Iterable

from requorum.common.parsing.urls import HIDDEN
from requorum.common.problems import Problem
from requorum.remote import RemoteError

_INTROSPECTION = re.compile(r"\n *\+ +(where|and) ")
"""Where pytest starts to explain how each value was computed, printing whole objects."""
_STRING = re.compile(r"""'(?:[^'\\\n]|\\.)*'|"(?:[^"\\\n]|\\.)*\"""")
_PART_OF_TEXT = re.compile(r"\.\.\.|\\n..")
"""In a string as pytest shows it: it was shortened, or has several lines. It may be the content of a file."""
_ENVIRONMENT = re.compile(r"\benviron\(\{.*\}\)")
_COLLECTIONS = (list, tuple, set, frozenset)
_PLAIN = {"True": "yes", "False": "no", "None": "none", "": "nothing"}


class ProblemsFoundError(AssertionError):
    def __init__(self, problems: Iterable[Problem], waited: float = 0) -> None:
        self.problems = tuple(dict.fromkeys(problems))
        self.waited = waited
        super().__init__("\n".join(problem.headline for problem in self.problems))


def require(problems: Iterable[Problem]) -> None:
    """Fail the current phase if there are any problems.

    The failure shows each problem's code, summary and remedy, and the journal records the codes.

    Example:
        with precondition("there is room for the backup"):
            require(check_backup_space(etcd.surveyed))
    """
    if failures := tuple(problems):
        raise ProblemsFoundError(failures)


def describe_mismatch(found: object, expected: object, waited: float = 0) -> list[str]:
    """Return the lines that explain why `found` does not equal `expected`. Nothing is truncated."""
    suffix = f" (waited {waited:.0f} s)" if waited else ""
    if isinstance(found, _COLLECTIONS) and isinstance(expected, _COLLECTIONS) and not expected:
        return [f"the following{suffix}:", *map(str, found)]
    if isinstance(found, RemoteError) or isinstance(expected, bool):
        return [f"{_describe(found)}{suffix}"]
    return [f"{_describe(found)}{suffix}; expected {_describe(expected)}"]


def assertion_message(error: BaseException) -> str:
    """Return the message of a failed assertion: the author's if there is one, otherwise the values compared."""
    text = str(error)
    authored, rewritten, _ = text.partition("\nassert ")
    if rewritten and authored:
        return authored
    values = asserted_values(error)
    return _PLAIN.get(values, values)


def asserted_values(error: BaseException) -> str:
    """Return the expression of a failed assertion as pytest has filled it with values."""
    return without_contents(_INTROSPECTION.split(str(error).removeprefix("assert "), maxsplit=1)[0])


def without_contents(values: str) -> str:
    """Return Python's notation of some values without the environment, and without what may be a file's content."""
    values = _ENVIRONMENT.sub("os.environ", values)
    return _STRING.sub(lambda text: HIDDEN if _PART_OF_TEXT.search(text[0]) else text[0], values)


def _describe(value: object) -> str:
    if isinstance(value, RemoteError):
        return value.found
    if isinstance(value, _COLLECTIONS):
        return ", ".join(sorted(map(str, value)) if isinstance(value, (set, frozenset)) else map(str, value)) or "none"
    if isinstance(value, (str, bytes)) and len(lines := value.strip().splitlines()) > 1:  # it may be a file's content
        return f"a text of {len(lines)} lines"
    return _PLAIN.get(str(value), str(value))
