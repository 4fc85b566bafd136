"""Follow shell scripts through every branch that they may take, without running anything, and list what they may do.

Invariant: a branch is left out only if its condition is known to be false. Only tests of strings, numbers and files can be known.

`etcd.config.shell` has the opposite task: it finds the one value that a setting certainly has, and where that is written.
"""

import posixpath
import re
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from fnmatch import fnmatchcase
from operator import eq, ge, gt, le, lt, ne

from requorum.etcd.config.command import ETCD_PROGRAM
from requorum.etcd.config.shell import EXPANSION, SHELLS, Truth
from requorum.etcd.config.traced import UNKNOWN
from requorum.offline.scripts import syntax

UNSET = "\1"
"""The value of a variable that nothing is known to set. A test takes it for empty, and a path for unknown."""
FROM_DATA = "\2"
"""A computed value that may name a file in the data directory, such as a line of its listing."""

_UNCERTAIN = re.compile(f"[{UNKNOWN}{FROM_DATA}]")
_ASSIGNMENT = re.compile(r"([A-Za-z_]\w*)(\+?)=(.*)", re.DOTALL)
_PARAMETER = re.compile(r"\$\{?(\w+|[@*#])(?:\[[@*]\])?(?:(:?[-=?+]|%/|,,|\^\^)(.*))?(?(2)\}|\}?)", re.DOTALL)
_DATA_VARIABLE = re.compile(r"(?i).*(data|wal)_?(dir|path)?")
_REMOVERS = ("rm", "unlink", "shred", "mv", "find")
_WRAPPERS = re.compile(
    r"exec|command|sudo|su|runuser|gosu|su-exec|setpriv|chpst|(s6-)?setuidgid|env|nohup|setsid|nice|ionice|timeout|flock"
    r"|xargs|busybox|tini|dumb-init|screen|daemon|start-stop-daemon"
)
_REMOVES_TREE = re.compile(r"""\b(rmtree|remove_tree|rm_rf?|rm["', ]+-f?rf?)\b""")
_CHANGES_MEMBERS = re.compile(
    r"""\bmember[ /_"',]+(add|remove)\b|\b(add|remove)_member\b"""
    r"|^(?=.*((?i:post|delete)\b| -d| --data| --json)).*/v2/members\b"
)
_ETCDS_OWN = re.compile(r"etcd(ctl|utl)")
_SYSTEM_DIRECTORIES = ("/bin", "/sbin", "/usr/bin", "/usr/sbin")
_MAX_DEPTH = 12
_COMPARISONS: Mapping[str, Callable[[int, int], bool]] = {
    "-eq": eq,
    "-ne": ne,
    "-lt": lt,
    "-le": le,
    "-gt": gt,
    "-ge": ge,
}

FileTest = tuple[str, str]
"""An operator of `test`, such as `-f`, and a path."""


@dataclass(frozen=True)
class Removal:
    """A command that deletes files or moves them away."""

    script: str
    line: int
    command: str
    pattern: str
    """A glob for what it removes. It is `FROM_DATA` for any file in the data directory."""
    takes_directories: bool

    def matches(self, path: str, *, is_directory: bool) -> bool:
        if is_directory and not self.takes_directories:
            return False
        return self.pattern == FROM_DATA or fnmatchcase(path, self.pattern)


@dataclass(frozen=True)
class MemberChange:
    """A command that adds or removes a member."""

    script: str
    line: int


@dataclass
class Effects:
    """What the scripts may do."""

    removals: list[Removal] = field(default_factory=list)
    member_changes: list[MemberChange] = field(default_factory=list)
    tests: set[FileTest] = field(default_factory=set)
    written: set[str] = field(default_factory=set)
    """The files that they may create."""
    scripts: list[str] = field(default_factory=list)
    runs_etcd: bool = False


class _Leave(Exception):  # noqa: N818 (it is no error)
    """The rest of a loop, a function or the script is not run."""

    def __init__(self, keyword: str, status: Truth) -> None:
        self.keyword = keyword
        self.status = status


@dataclass
class Shell:
    data_dir: str
    read: Callable[[str], str]
    """Returns the text of a file; empty if there is none."""
    files: Mapping[FileTest, bool]
    """The tests of files whose results are known."""
    variables: dict[str, str]
    directory: str = "/"
    pushed: tuple[str, ...] = ()
    """The directories to which `popd` returns."""
    script: str = ""
    """The file that is being followed; empty for the launcher's own command."""
    arguments: Sequence[str] = ()
    effects: Effects = field(default_factory=Effects)
    functions: dict[str, tuple[str, syntax.Node]] = field(default_factory=dict)
    input: str = UNKNOWN
    """What a pipe delivers."""
    depth: int = 0
    may_have_left: bool = False
    """A branch has ended the present function, so its status cannot be known."""

    def run_text(self, text: str) -> None:
        """Follow shell code in a subshell."""
        self._in_subshell(syntax.parse(text))

    def run_program(self, words: Sequence[str]) -> None:
        """Follow a command whose words need no expansion."""
        self._call(list(words), syntax.Simple(tuple(words), (), 0))

    def _copy(self) -> Shell:
        return replace(self, variables=dict(self.variables), functions=dict(self.functions), depth=self.depth + 1)

    def _in_subshell(self, node: syntax.Node) -> None:
        with suppress(_Leave):
            self._copy()._run(node)

    def _follow_optional_branch(self, node: syntax.Node | None, *, is_certain: bool = False) -> Truth:
        """Follow a branch that may not be taken. A variable that it changes becomes uncertain.

        So do the arguments, unless the branch `is_certain` to be taken.
        """
        before = dict(self.variables)
        arguments = self.arguments
        status = None
        try:
            status = self._run(node) if node else None
        except _Leave:
            self.may_have_left = True
        if self.arguments != arguments and not is_certain:
            self.arguments = [UNKNOWN]
        for name, value in self.variables.items():
            earlier = before.get(name, "")
            if value != earlier:
                self.variables[name] = self._any_of([earlier, value])
        return status

    def _any_of(self, values: Sequence[str]) -> str:
        """Return one value that stands for several. One that concerns the data is kept, because it matters most."""
        return next((value for value in values if self._mentions_data(value)), UNKNOWN)

    def _mentions_data(self, text: str) -> bool:
        return FROM_DATA in text or bool(re.search(rf"{re.escape(self.data_dir)}(?![\w.-])", text))

    def _run(self, node: syntax.Node) -> Truth:
        match node:
            case syntax.Simple():
                return self._simple(node)
            case syntax.Block(commands, False):
                status: Truth = True
                for command in commands:
                    status = self._run(command)
                return status
            case syntax.Block(commands, True):
                self._in_subshell(syntax.Block(commands))
            case syntax.Not(command):
                status = self._run(command)
                return None if status is None else not status
            case syntax.If():
                return self._if(node)
            case syntax.Pipeline():
                self._pipeline(node)
            case syntax.Loop():
                self._loop(node)
            case syntax.Case():
                self._case(node)
            case syntax.Function(name, body):
                self.functions[name] = (self.script, body)
        return None

    def _if(self, node: syntax.If) -> Truth:
        condition = self._run(node.condition)
        if condition is not None:
            branch = node.then if condition else node.otherwise
            return self._run(branch) if branch else condition
        if_true = self._follow_optional_branch(node.then) if node.then else True
        if_false = self._follow_optional_branch(node.otherwise) if node.otherwise else False
        return if_true if if_true == if_false else None

    def _pipeline(self, node: syntax.Pipeline) -> None:
        shell = self._copy()
        for command in node.commands:
            shell._in_subshell(command)
            if isinstance(command, syntax.Simple) and self._lists_data([*command.words, *command.redirections]):
                shell.input = FROM_DATA

    def _lists_data(self, raw_words: Sequence[str]) -> bool:
        """Return whether a command may print the names of files in the data directory."""
        words = [word for raw in raw_words for word in self._expand(raw)]
        if words[:1] == ["find"]:
            return any(fnmatchcase(f"{self.data_dir}/member", glob) for glob in self._found_by(words[1:]))
        paths = [word for word in words[1:] if not word.startswith("-")] or ["."]
        globs = [self._glob(path) for path in paths]
        is_lister = words[:1] in (["ls"], ["echo"], ["printf"], ["realpath"], ["readlink"], ["dirname"])
        return is_lister and any(fnmatchcase(f"{self.data_dir}/member", f"{glob}*") for glob in globs if glob)

    def _loop(self, node: syntax.Loop) -> None:
        if node.condition is None:
            for item in [word for raw in node.items for word in self._expand(raw)]:
                self.variables[node.variable] = re.sub(r"[*?]|\[.*?\]", UNKNOWN, item)
                self._follow_optional_branch(node.body)
            return
        for _ in range(len(self.arguments)):  # A loop over the arguments is followed exactly.
            arguments = self.arguments
            if not self._run(node.condition):
                break
            self._follow_optional_branch(node.body, is_certain=True)
            if self.arguments == arguments:
                break
        for _ in range(2):  # The second pass sees what the first has changed, such as a count of failures.
            if self._run(node.condition) is not False:
                self._follow_optional_branch(node.body)

    def _case(self, node: syntax.Case) -> None:
        word = self._value(node.word).replace(UNSET, "")
        for patterns, body in node.arms:
            globs = [self._value(pattern) for pattern in patterns]
            if _UNCERTAIN.search("".join([word, *globs])):
                self._follow_optional_branch(body)
            elif any(fnmatchcase(word, glob) for glob in globs):
                self._run(body)
                return

    def _simple(self, node: syntax.Simple) -> Truth:
        self.effects.written.update(self._path(self._value(raw)) for raw in node.redirections)
        raw_words = list(node.words)
        if raw_words[:1] in (["export"], ["local"], ["readonly"], ["declare"]):
            raw_words = list(filter(_ASSIGNMENT.match, raw_words))
        while raw_words and (assignment := _ASSIGNMENT.match(raw_words[0])):
            name, appends, value = assignment.groups()
            self.variables[name] = (self.variables.get(name, "") if appends else "") + self._value(value)
            del raw_words[0]
        words = [word for raw in raw_words for word in self._expand(raw)]
        if not words or self.depth > _MAX_DEPTH:
            return None
        if words[0] in self.functions:
            return self._function(words)
        return self._builtin(words, node)

    def _function(self, words: Sequence[str]) -> Truth:
        script, body = self.functions[words[0]]
        shell = replace(self, script=script, arguments=words[1:], depth=self.depth + 1, may_have_left=False)
        shell.functions = {name: function for name, function in self.functions.items() if name != words[0]}
        try:
            status = shell._run(body)
        except _Leave as leave:
            if leave.keyword == "exit" and not shell.may_have_left:
                raise
            status = leave.status
        self.directory = shell.directory
        return None if shell.may_have_left else status

    def _builtin(self, words: list[str], node: syntax.Simple) -> Truth:
        name, *arguments = words
        if name in ("[", "test"):
            return self._test(arguments[:-1] if name == "[" else arguments)
        if name in ("true", ":", "false"):
            return name != "false"
        if name in ("return", "exit", "break", "continue"):
            has_code = arguments[:1] and arguments[0].isdigit()
            raise _Leave(name, arguments[0] == "0" if has_code else None)
        if name == "exec" and arguments and ETCD_PROGRAM.fullmatch(posixpath.basename(arguments[0])):
            self._call(words, node)
            raise _Leave("exit", None)  # etcd has replaced the shell.
        if name == "getopts" and len(arguments) == 2 and not re.search(f"(^| )-|{UNKNOWN}", " ".join(self.arguments)):
            return False
        if name in ("cd", "pushd") and arguments:
            self.pushed = (*self.pushed, self.directory) if name == "pushd" else self.pushed
            self.directory = self._path(arguments[-1])
        elif name == "popd" and self.pushed:
            self.directory = self.pushed[-1]
            self.pushed = self.pushed[:-1]
        elif name == "getopts":
            self.variables |= dict.fromkeys(arguments[1:2], UNKNOWN)
        elif name == "read":
            self.variables |= dict.fromkeys(arguments, self.input)
        elif name == "let":
            self.variables |= dict.fromkeys(re.findall(r"\w+", " ".join(arguments)), UNKNOWN)
        elif name == "shift" and not arguments and UNKNOWN not in self.arguments:
            self.arguments = self.arguments[1:]
        elif name == "shift" or (name == "set" and "--" in arguments):
            self.arguments = [UNKNOWN]
        elif name in ("eval", "trap") and arguments:
            self.run_text(" ".join(arguments) if name == "eval" else arguments[0])
        elif name in (".", "source") and arguments:
            self._source(self._path(arguments[0]))
        else:
            self._call(words, node)
        return None

    def _source(self, path: str) -> None:
        if not _UNCERTAIN.search(path):
            with suppress(_Leave):
                replace(self, script=path, depth=self.depth + 1)._run(syntax.parse(self.read(path)))

    def _call(self, words: list[str], node: syntax.Simple) -> None:
        name = posixpath.basename(words[0])
        if name not in ("echo", "printf", "logger", *SHELLS) and _CHANGES_MEMBERS.search(" ".join(words)):
            self.effects.member_changes.append(MemberChange(self.script, node.line))
        if ETCD_PROGRAM.fullmatch(name):
            self.effects.runs_etcd = True
        elif name in _REMOVERS:
            self._remove(name, words[1:], node)
        elif name in ("touch", "tee", "cp", "mkdir", "ln", "install"):
            self.effects.written.update(map(self._path, words[1:]))
        elif name in SHELLS or _WRAPPERS.fullmatch(name):
            self._call_through(name, words[1:], node)
        elif _may_be_script(words[0]):
            self.run_script(words[0], words[1:])

    def _call_through(self, wrapper: str, words: list[str], node: syntax.Simple) -> None:
        """Follow a program that runs another. Its own options are unknown, so each word may begin that command."""
        for index, word in enumerate(words):
            if re.fullmatch(r"-[a-z]*c", word) and wrapper in (*SHELLS, "su", "runuser", "flock"):
                shell = self._copy()
                shell.arguments = words[index + 3 :]
                shell.run_text("".join(words[index + 1 : index + 2]))
                return
            if wrapper in SHELLS and not word.startswith("-"):
                self.run_script(word, words[index + 1 :], needs_shebang=False)
                return
            name = posixpath.basename(word)
            if "/" in word or name.endswith(".sh") or name in (*_REMOVERS, *SHELLS) or ETCD_PROGRAM.fullmatch(name):
                self._call([*words[index:], *([self.input] if wrapper == "xargs" else [])], node)
                if "/" not in word or name in (*_REMOVERS, *SHELLS) or ETCD_PROGRAM.fullmatch(name):
                    return

    def run_script(self, program: str, arguments: Sequence[str], *, needs_shebang: bool = True) -> None:
        """Follow a program, if it is a script."""
        directories = [self.directory] if "/" in program else [self.directory, "/usr/local/bin", "/usr/bin"]
        for directory in directories:
            path = posixpath.normpath(posixpath.join(directory, program))
            text = "" if _UNCERTAIN.search(path) or UNSET in path else self.read(path)
            if not text or path == self.script or (needs_shebang and not text.startswith("#!")):
                continue
            self.effects.scripts.append(path)
            if not text.startswith("#!") or re.match(rf"#!.*\b({'|'.join(SHELLS)})\b", text):
                replace(self, script=path, arguments=arguments, functions={}).run_text(text)
            else:
                self._search_other_language(path, text)
            return

    def _search_other_language(self, path: str, text: str) -> None:
        """Such a script cannot be followed. If it knows the data directory, any removal of a tree counts."""
        knows_data = self._mentions_data(text) or re.search("(?i)data_?dir", text)
        for number, line in enumerate(text.splitlines(), start=1):
            code = line.partition("#")[0]
            if _CHANGES_MEMBERS.search(code):
                self.effects.member_changes.append(MemberChange(path, number))
            if knows_data and (removal := _REMOVES_TREE.search(code)):
                self.effects.removals.append(Removal(path, number, removal[0], FROM_DATA, takes_directories=True))

    def _remove(self, name: str, words: Sequence[str], node: syntax.Simple) -> None:
        options = [word for word in words if word.startswith("-")]
        paths = [word for word in words if not word.startswith("-")]
        globs = list(map(self._glob, paths))
        takes_directories = name == "mv" or any(re.fullmatch(r"-\w*[rR]\w*|--recursive", word) for word in options)
        if name == "find":
            if not {"-delete", "rm", "mv"} & set(map(posixpath.basename, words)):
                return
            globs = self._found_by(words)
            takes_directories = "-type f" not in " ".join(words)
        elif name == "mv":
            globs = globs[1:] if "-t" in options else globs[:-1]
            self.effects.written.update(map(self._path, paths[-1:]))
        for glob in filter(None, globs):
            self.effects.removals.append(Removal(self.script, node.line, " ".join(node.words), glob, takes_directories))

    def _found_by(self, words: Sequence[str]) -> list[str]:
        """Return globs for what `find` may select with these arguments."""
        words = [word for word in words if word not in ("-H", "-L", "-P")]
        count = next((index for index, word in enumerate(words) if word[:1] in ("-", "(", "!")), len(words))
        names = [words[index + 1] for index, word in enumerate(words[:-1]) if word in ("-name", "-iname")]
        if {"!", "-not", "-prune"} & set(words) or not names:
            names = ["*"]
        globs = []
        for root in filter(None, map(self._glob, words[:count] or ["."])):
            for name in names:
                globs += [root] if root == FROM_DATA else [f"{root}/{name}", f"{root}/*/{name}"]
        return globs

    def _path(self, word: str) -> str:
        is_computed = word[:1] in (UNKNOWN, UNSET, FROM_DATA)
        return posixpath.normpath(word if is_computed else posixpath.join(self.directory, word))

    def _glob(self, word: str) -> str:
        """Return the paths that a word may stand for; empty if nothing connects it with a known place."""
        path = self._path(word) if word else UNKNOWN
        if path.startswith(FROM_DATA):
            return FROM_DATA
        if path[0] in (UNKNOWN, UNSET) and not re.search("/member(/|$)", path):
            return ""
        return re.sub(f"[{UNKNOWN}{UNSET}{FROM_DATA}]|{{.*}}", "*", path)

    def _test(self, words: list[str]) -> Truth:
        for operators, decisive in ((("||", "-o"), True), (("&&", "-a"), False)):
            for index, word in enumerate(words):
                if word in operators and "(" not in words:
                    results = {self._test(words[:index]), self._test(words[index + 1 :])}
                    return decisive if decisive in results else None if None in results else not decisive
        if words[:1] == ["!"]:
            result = self._test(words[1:])
            return None if result is None else not result
        if _UNCERTAIN.search("".join(words)):
            return None
        match [word.replace(UNSET, "") for word in words]:
            case ["-f" | "-e" | "-s" | "-d" | "-r" as operator, path] if UNSET not in words[1]:
                test = (operator, self._path(path))
                self.effects.tests.add(test)
                return self.files.get(test)
            case ["-n" | "-z" as operator, value]:
                return bool(value) == (operator == "-n")
            case [left, "=" | "==" | "!=" as operator, right]:
                return fnmatchcase(left, right) == (operator != "!=")
            case [left, operator, right] if operator in _COMPARISONS and left.isdecimal() and right.isdecimal():
                return _COMPARISONS[operator](int(left), int(right))
            case [value, "=~", *pattern]:
                with suppress(re.error):
                    return None if "[:" in "".join(pattern) else bool(re.search("".join(pattern), value))
            case [value]:
                return bool(value)
        return None

    def _value(self, raw: str) -> str:
        return "".join(self._expand(raw, splits=False))

    def _expand(self, raw: str, *, splits: bool = True) -> list[str]:
        """Return the fields of a word, without quotes."""
        if raw in ('"$@"', "$@", '"${@}"'):
            return list(self.arguments)
        fields = [""]
        quote = ""
        position = 0
        while position < len(raw):
            char = raw[position]
            reference = EXPANSION.match(raw, position) if quote != "'" else None
            position += 1
            if reference:
                value = self._substitute(reference[0])
                first, *others = value.split() or [""] if splits and not quote else [value]
                fields[-1] += first
                fields += others
                position = reference.end()
            elif char in "\"'" and quote in ("", char):
                quote = "" if quote else char
            elif char == "\\" and quote != "'":
                fields[-1] += raw[position : position + 1]
                position += 1
            else:
                fields[-1] += char
        return fields

    def _substitute(self, reference: str) -> str:
        if reference.startswith(("$(", "`")):
            return self._output_of(reference[2:-1] if reference[0] == "$" else reference[1:-1])
        parameter = _PARAMETER.fullmatch(reference)
        if parameter is None:
            values = [self.variables.get(name, "") for name in re.findall(r"\w+", reference)]
            return FROM_DATA if any(map(self._mentions_data, values)) else UNKNOWN
        name, operator, other = parameter.groups("")
        value = self._lookup(name)
        if operator.endswith("+"):
            return "" if value == UNSET else UNKNOWN
        if operator in (",,", "^^"):
            return value.lower() if operator == ",," else value.upper()
        if operator.endswith(("-", "=")) and value in ("", UNSET):
            value = self._value(other)
            if operator.endswith("="):
                self.variables[name] = value
        is_data = value == UNSET and _DATA_VARIABLE.fullmatch(name)
        return self.data_dir if is_data else value

    def _lookup(self, name: str) -> str:
        if name == "0":
            return self.script or UNKNOWN
        if name == "#":
            return UNKNOWN if UNKNOWN in self.arguments else str(len(self.arguments))
        if name in ("@", "*"):
            return " ".join(self.arguments)
        if name.isdigit():
            missing = UNKNOWN if UNKNOWN in self.arguments else ""
            return next(iter(self.arguments[int(name) - 1 :]), missing)
        return self.variables.get(name, UNSET)

    def _output_of(self, code: str) -> str:
        block = syntax.parse(code)
        self._in_subshell(block)
        first = block.commands[0] if block.commands else None
        if isinstance(first, syntax.Pipeline):
            first = first.commands[0]
        if not isinstance(first, syntax.Simple):
            return UNKNOWN
        if first.words[:1] == ("dirname",):
            return posixpath.dirname(self._value(first.words[-1])) or UNKNOWN
        return FROM_DATA if self._lists_data(first.words) else UNKNOWN


def _may_be_script(program: str) -> bool:
    """Return whether a program is worth reading. The system's own are not, unless they are named after etcd."""
    name = posixpath.basename(program)
    if name.endswith(".sh") or ("etcd" in name and not _ETCDS_OWN.fullmatch(name)):
        return True
    return "/" in program and posixpath.dirname(program) not in _SYSTEM_DIRECTORIES
