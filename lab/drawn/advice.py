"""Find the commands that an operator could copy from Requorum's output. Like the operator, this sees only the text."""

import re
import shlex
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import pairwise

Flags = tuple[str, ...]

_MARGIN = 10
_ADVISING_BLOCK = re.compile(r"^(?:by hand|next|rerun|then run|caution|to do|warning) .*(?:\n {10}.*)*", re.MULTILINE)
_PROGRAM = r"(?:\S+ -m )?requorum "
_PASTED = re.compile(rf"^(?:[a-z]+|then run)? +({_PROGRAM}.*)", re.MULTILINE)
_HOST = r"(?:etcd|cp|master|node)-\d+"
_HOSTS = rf"{_HOST}[\w.]*(?:(?:, | and | \(similar on ){_HOST}[\w.]*)*\)?"
_SET_BY_LAB = ("-i", "--inventory", "--confirm", "--reports")


@dataclass(frozen=True, slots=True)
class Recover:
    """A run of `requorum recover`, without the options that the lab sets."""

    flags: Flags


@dataclass(frozen=True, slots=True)
class Subcommand:
    """Any other command of Requorum, with the arguments as they were printed."""

    arguments: Flags


@dataclass(frozen=True, slots=True)
class Shell:
    """A shell command for the hosts with these short names, or for all hosts if the output names none."""

    line: str
    hosts: tuple[str, ...]
    is_in_sentence: bool = False
    """It was in backticks, where it may also be the name of something that is no program."""


Advice = Recover | Subcommand | Shell


def find_pasted(output: str) -> list[Recover | Subcommand]:
    """Return the commands of Requorum that are on lines of their own, anywhere in the output."""
    return [_parse_requorum(line) for line in list_printed(output)]


def list_printed(output: str) -> list[str]:
    """Return those commands as they were printed."""
    return _PASTED.findall(output.replace("\\\n", " "))


def find_advice(output: str, given: Flags) -> list[Advice]:
    """Return each command once. The flags that a sentence recommends are added to those that the run was `given`."""
    advice: list[Advice] = [*find_pasted(output)]
    headings = re.findall(rf"\[[a-z0-9-]+\] ({_HOSTS}):", " ".join(output.split()))
    for block in _ADVISING_BLOCK.findall(output.replace("\\\n", " ")):
        advice += _read_block(block, given, " ".join(headings))
    return list(dict.fromkeys(advice))


def _read_block(block: str, given: Flags, problem_hosts: str) -> Iterator[Advice]:
    text = "\n".join(line[_MARGIN:] for line in block.splitlines())
    for match in re.finditer(r"^  +(?P<line>.+)|`(?P<quoted>[^`]+)`", text, re.MULTILINE):
        command = match["line"] or match["quoted"].replace("\n", " ")
        hosts = _find_hosts(text[: match.start()], problem_hosts)
        if re.match(_PROGRAM, command):
            yield _parse_requorum(command)
        elif command.startswith("--"):
            yield Recover(_add_flags(given, command))
        else:
            yield Shell(command, hosts, is_in_sentence=not match["line"])


def _find_hosts(before: str, problem_hosts: str) -> tuple[str, ...]:
    """Return the hosts of the command that follows a text: those of its sentence, its heading or the problems."""
    before = " ".join(before.split())
    sentence = re.split(rf"\. |{_HOSTS}: ", before)[-1]
    candidates = [problem_hosts]
    candidates += re.findall(rf"({_HOSTS}):", before)
    candidates += re.findall(rf"\b[Oo]n ({_HOSTS})", sentence)
    return tuple(sorted(set(re.findall(_HOST, candidates[-1]))))


def _add_flags(given: Flags, recommended: str) -> Flags:
    if recommended in shlex.join(given):
        return given
    return (*given, *shlex.split(recommended))


def _parse_requorum(line: str) -> Recover | Subcommand:
    arguments = shlex.split(re.sub(_PROGRAM, "", line, count=1))
    if arguments[0] != "recover":
        return Subcommand(tuple(arguments))
    flags = [word for before, word in pairwise(arguments) if before not in _SET_BY_LAB and word not in _SET_BY_LAB]
    return Recover(tuple(flags))
