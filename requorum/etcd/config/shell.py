"""Follow a shell command or a simple wrapper script to the commands that it runs, without running anything.

Assignments, `export`, `set -a`, sourced files, `cd`, defaults in `${...}` and tests of files and strings are followed.
What depends on anything else becomes `UNKNOWN`, which is an error only if a setting that matters contains it.
"""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace

from requorum.etcd.config import traced
from requorum.etcd.config.command import Command, Files, Slot, Value
from requorum.etcd.config.model import ConfigError
from requorum.etcd.config.traced import UNKNOWN, Char, Traced, given, plain, substitute

SHELLS = ("sh", "bash", "dash", "ash", "ksh")
CALLERS_ENVIRONMENT = f"{UNKNOWN}environment"
"""Stands for the path of `<(env; ...)`, a file that begins with the script's exported variables."""

_SUBSTITUTION = r"\$\((?:[^()]|\((?:[^()]|\([^()]*\))*\))*\)|`[^`]*`"
_BRACES = r"\$\{(?:[^{}]|\{[^{}]*\})*\}"
# The quantifier is possessive, because backtracking would take exponential time on an unclosed quote.
_DOUBLE_QUOTED = rf'"(?:\\.|{_SUBSTITUTION}|[^"\\])*+"'
TOKEN = re.compile(
    rf"""(?P<skip>(?:[ \t]|\\\n)+|\#[^\n]*)
    |(?P<document><<-?\s*["']?(?P<end>\w+)["']?.*?\n\s*(?P=end)(?=\n|\Z))
    |(?P<redirect>\d*(?:&>>?|[<>]&|<<<|>>|[<>]))
    |(?P<operator>&&|\|\||;;|[;&|()\n])
    |(?P<word>(?:\\.|'[^']*'|{_DOUBLE_QUOTED}|{_SUBSTITUTION}|{_BRACES}|[^ \t\n;&|()<>"'\\])+)""",
    re.VERBOSE | re.DOTALL,
)
EXPANSION = re.compile(rf"{_SUBSTITUTION}|{_BRACES}|\$(?:[A-Za-z_]\w*|[\d@*#?$!])")
_PROCESS_SUBSTITUTION = re.compile(r"<\((?P<environment>\s*env(?=\s*[;)]))?(?:[^()]|\([^()]*\))*\)")
_PARAMETER = re.compile(r"\$\{?(\w+|[@*])(?:(:?[-=?+])(.*))?(?(2)\}|\}?)", re.DOTALL)
_ASSIGNMENT = re.compile(r"([A-Za-z_]\w*)(\+?)=")
_HOSTNAME = re.compile(r"(?:\$\(|`)\s*(?:(?:/usr)?/bin/)?(?:hostname( -s| --short)?|uname -n)\s*[)`]")
_OPENING, _CLOSING = ("if", "for", "while", "until", "case", "{"), ("fi", "done", "esac", "}")
_MAX_DEPTH = 8

Truth = bool | None
"""None means that it cannot be known."""


def commands_of(script: Traced, arguments: Sequence[Traced], caller: Command, files: Files) -> list[Command]:
    """Return the programs that a script may run, in order. Raises ConfigError."""
    shell = _Shell(files, list(arguments), dict(caller.environment), set(caller.environment), caller.directory)
    shell.run(script)
    return [replace(command, container=caller.container) for command in shell.commands]


def _statements(script: Traced, files: Files) -> Iterator[tuple[str, list[Traced]]]:
    """Yield the words of each simple command, after the operator in front of it."""
    script = tuple(char for char in script if char.char)
    text, at, operator, words, is_target = plain(script), 0, "", list[Traced](), False
    while at < len(text):
        if not is_target and (pipe := _PROCESS_SUBSTITUTION.match(text, at)):
            path = CALLERS_ENVIRONMENT if pipe["environment"] else UNKNOWN
            words.append(substitute(script[at : pipe.end()], given(path)))
            at = pipe.end()
            continue
        token = TOKEN.match(text, at)
        if token is None:
            raise ConfigError(f"{files.where(script[at:][:1])}: expected a closing quote.")
        if token["word"] and not is_target:
            words.append(script[at : token.end()])
        elif token["operator"] and (words or token[0] != "\n"):
            yield operator, words
            operator, words = token[0], []
        is_target, at = is_target if token["skip"] else bool(token["redirect"]), token.end()
    yield operator, words


@dataclass(slots=True)
class _Block:
    """An open `if`, loop, group or function."""

    runs: Truth
    taken: Truth = False
    """Whether an earlier branch of the `if` has run."""


def _both(*truths: Truth) -> Truth:
    return False if False in truths else None if None in truths else True


def _not(truth: Truth) -> Truth:
    return None if truth is None else not truth


@dataclass(slots=True)
class _Shell:
    files: Files
    arguments: list[Traced]
    variables: dict[str, Value]
    exported: set[str]
    directory: str
    exports_all: bool = False
    commands: list[Command] = field(default_factory=list)
    has_ended: bool = False
    depth: int = 0

    def run(self, script: Traced, outer: Truth = True) -> None:
        blocks: list[_Block] = []
        status: Truth = True
        for operator, words in _statements(script, self.files):
            rest = self._keywords(words, blocks, status)
            chained = {"&&": status, "||": _not(status), "(": None}.get(operator, True)
            runs = _both(outer, chained, *(block.runs for block in blocks))
            if rest and runs is not False and not self.has_ended:
                result = self._execute(rest, runs)
                status = result if chained else None

    def _keywords(self, words: list[Traced], blocks: list[_Block], status: Truth) -> list[Traced]:
        """Open and close the blocks that a statement begins with, and return its remaining words."""
        for at, word in enumerate(map(plain, words)):
            if word in _OPENING:
                blocks.append(_Block(True if word == "if" else None))
                if word in ("for", "case"):
                    return []
            elif word in _CLOSING and blocks:
                blocks.pop()
            elif word == "then" and blocks:
                block = blocks[-1]
                block.runs = _both(_not(block.taken), status)
                block.taken = _not(_both(_not(block.taken), _not(status)))
            elif word in ("else", "elif") and blocks:
                blocks[-1].runs = _not(blocks[-1].taken)
            elif word != "do" and plain(words[0]) != "function":
                return words[at:]
        return []

    def _execute(self, raw: list[Traced], runs: Truth) -> Truth:
        count = next((at for at, word in enumerate(raw) if not _ASSIGNMENT.match(plain(word))), len(raw))
        words = [field for word in raw[count:] for field in self._expand(word, split=True)]
        name = plain(words[0]) if words else ""
        if not words or name in ("export", "readonly", "declare"):
            exports = name == "export" or "-x" in map(plain, words)
            self._assign(raw[count + 1 :] if words else raw, raw[0], runs, exports=exports)
        elif name in ("[", "[[", "test"):
            return self._test([plain(word) for word in words[1:] if plain(word) not in ("]", "]]")])
        elif not self._builtin(name, words[1:], runs):
            environment = {key: value for key, value in self.variables.items() if key in self.exported}
            slot = traced.before(raw[0])
            for word in raw[:count]:
                key, value = self._assignment(word)
                environment[key] = Value(value, Slot(slot, "{variable}={value} ") if slot else None)
            self.commands.append(Command(tuple(words[name == "exec" :]), environment, self.directory))
            self.has_ended = name == "exec" and len(words) > 1 and runs is True
            return None
        return True

    def _builtin(self, name: str, words: list[Traced], runs: Truth) -> bool:
        """Apply a command that changes the shell's state. Return False if it is not one."""
        texts = [plain(word) for word in words]
        if name in (".", "source") and words:
            self._source(words[0], runs)
        elif name == "cd":
            self.directory = self._resolve(texts[-1]) if runs and texts else UNKNOWN
        elif name == "unset":
            for key in self.variables.keys() & texts:
                self.variables[key] = Value(substitute(words[0], given(UNKNOWN)))
                if runs:
                    del self.variables[key]
        elif name == "set":
            self._set(words)
        elif name == "shift":
            self.arguments = self.arguments[int(texts[0]) if texts and texts[0].isdigit() else 1 :]
        elif name in ("read", "eval"):
            names = re.findall(r"[A-Za-z_]\w*", " ".join(texts))
            self.variables |= {key: Value(substitute(words[0], given(UNKNOWN))) for key in names}
        else:
            return name == ":"
        return True

    def _set(self, words: list[Traced]) -> None:
        texts = [plain(word) for word in words]
        for at, word in enumerate(texts):
            if word == "--":
                self.arguments = words[at + 1 :]
                return
            if word[:1] in "-+" and ("a" in word or "allexport" in texts[at + 1 : at + 2]):
                self.exports_all = word[0] == "-"

    def _resolve(self, path: str) -> str:
        return Command((), {}, self.directory).resolve(path)

    def _source(self, word: Traced, runs: Truth) -> None:
        path = self._resolve(plain(word))
        text = self.files.load(path, word, optional=runs is None)
        if self.depth >= _MAX_DEPTH:
            raise ConfigError(f"{self.files.where(word)}: files source each other more than {_MAX_DEPTH} levels deep.")
        self.depth += 1
        self.run(traced.read(path, text or ""), runs)
        self.depth -= 1

    def _test(self, words: list[str]) -> Truth:
        if words[:1] == ["!"]:
            return _not(self._test(words[1:]))
        if any(UNKNOWN in word for word in words):
            return None
        match words:
            case ["-f" | "-r" | "-e" | "-s", path]:
                return True if self._resolve(path) in self.files.texts else None
            case ["-n" | "-z" as test, value]:
                return bool(value) == (test == "-n")
            case [left, "=" | "==" | "!=" as test, right] if "*" not in right:
                return (left == right) == (test != "!=")
        return None

    def _assign(self, words: list[Traced], first: Traced, runs: Truth, *, exports: bool) -> None:
        place, slot = traced.before(first), None
        if place:
            begins_line = not self.files.texts[place.path][: place.start].rpartition("\n")[2].strip()
            export = "export " if exports or not self.exports_all else ""
            slot = Slot(place, export + "{variable}={value}" + ("\n" if begins_line else "; "))
        for word in words:
            key = plain(word)
            if _ASSIGNMENT.match(key):
                key, value = self._assignment(word)
                self.variables[key] = Value(value if runs else substitute(word, given(UNKNOWN)), slot)
            if exports or self.exports_all:
                self.exported.add(key)

    def _assignment(self, word: Traced) -> tuple[str, Traced]:
        name = plain(word).partition("=")[0]
        key, raw = name.removesuffix("+"), traced.after(word, len(name) + 1)
        old = self.variables[key].text if name != key and key in self.variables else ()
        value = tuple(char for part in self._expand(raw, split=False) for char in part)
        return key, (*old, *value) if plain(raw) else old or raw

    def _expand(self, word: Traced, *, split: bool) -> list[Traced]:
        """Return the fields of a word, after expansions and without quotes."""
        word = tuple(char for char in word if char.char)
        text, at, quote = plain(word), 0, ""
        fields: list[list[Char]] = [[]]
        while at < len(text):
            char, match = text[at], EXPANSION.match(text, at) if quote != "'" else None
            if match:
                for expanded in self._expansion(word[at : match.end()]):
                    if expanded is None or (split and not quote and expanded.char.isspace()):
                        fields.append([])
                    elif expanded.char or quote or fields[-1] or not split:
                        fields[-1].append(expanded)
                at = match.end() - 1
            elif char in "\"'" and quote in ("", char):
                quote = "" if quote else char
                if quote and text[at + 1 : at + 2] == char:
                    fields[-1] += traced.after(word[at : at + 1], 1)
            elif char == "\\" and quote != "'" and (not quote or text[at + 1 : at + 2] in tuple('$`"\\\n')):
                at += 1
                fields[-1] += [escaped for escaped in word[at : at + 1] if escaped.char != "\n"]
            else:
                fields[-1].append(word[at])
            at += 1
        return [tuple(chars) for chars in fields if chars]

    def _expansion(self, reference: Traced) -> list[Char | None]:
        """Return what a `$...` stands for. None separates the arguments of `"$@"`."""
        text = plain(reference)
        if text in ("$@", "${@}", "$*", "${*}"):
            return [char for word in self.arguments for char in (None, *substitute(reference, word))][1:]
        return list(substitute(reference, self._value(reference)))

    def _value(self, reference: Traced) -> Traced:
        text, hostname = plain(reference), self.files.hostname or UNKNOWN
        if hostname_match := _HOSTNAME.fullmatch(text):
            return given(hostname.partition(".")[0] if hostname_match[1] else hostname)
        match = _PARAMETER.fullmatch(text)
        if match is None or match[1] == "0":
            return given(UNKNOWN)
        name, operator = match[1], match[2] or ""
        value = self._lookup(name)
        is_set = value is not None and (bool(plain(value)) or not operator.startswith(":"))
        if operator.endswith(("-", "=", "+")) and is_set == operator.endswith("+"):
            other = reference[match.start(3) : match.end(3)]
            value = tuple(char for part in self._expand(other, split=False) for char in part)
            if operator.endswith("="):
                self.variables[name] = Value(value)
                self.exported |= {name} if self.exports_all else set()
        return value or ()

    def _lookup(self, name: str) -> Traced | None:
        if name.isdigit():
            return next(iter(self.arguments[int(name) - 1 :]), None)
        if name in self.variables:
            return self.variables[name].text
        if name == "HOSTNAME":
            return given(self.files.hostname or UNKNOWN)
        return given(UNKNOWN) if name in ("HOME", "USER", "PWD", "RANDOM") else None
