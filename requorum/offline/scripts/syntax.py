"""Parse the structure of a shell script. Words keep their quotes, and what is not understood is skipped."""

from collections.abc import Iterator
from dataclasses import dataclass

from requorum.etcd.config.shell import TOKEN

_SEPARATORS = (";", "&", "\n")
_END = ""


@dataclass(frozen=True)
class Simple:
    words: tuple[str, ...]
    redirections: tuple[str, ...]
    """The files that it reads or writes through a redirection."""
    line: int


@dataclass(frozen=True)
class Block:
    commands: tuple[Node, ...]
    is_subshell: bool = False


@dataclass(frozen=True)
class Pipeline:
    commands: tuple[Node, ...]


@dataclass(frozen=True)
class Not:
    command: Node


@dataclass(frozen=True)
class If:
    """Also stands for `&&` and `||`. Without the branch that applies, its status is that of the condition."""

    condition: Node
    then: Node | None
    otherwise: Node | None


@dataclass(frozen=True)
class Loop:
    condition: Node | None
    body: Node
    variable: str = ""
    items: tuple[str, ...] = ()


@dataclass(frozen=True)
class Case:
    word: str
    arms: tuple[tuple[tuple[str, ...], Node], ...]
    """The patterns and the commands of each arm."""


@dataclass(frozen=True)
class Function:
    name: str
    body: Node


Node = Simple | Block | Pipeline | Not | If | Loop | Case | Function


@dataclass(frozen=True)
class _Token:
    text: str
    kind: str
    line: int


def parse(script: str) -> Block:
    return _Parser(script).block()


def _tokens(script: str) -> Iterator[_Token]:
    position = 0
    line = 1
    while position < len(script):
        match = TOKEN.match(script, position)
        end = match.end() if match else position + 1
        for kind in ("word", "operator", "redirect"):
            if match and match[kind]:
                yield _Token(match[0], kind, line)
        line += script.count("\n", position, end)
        position = end


class _Parser:
    def __init__(self, script: str) -> None:
        self._tokens = list(_tokens(script))[::-1]

    @property
    def _next(self) -> _Token:
        return self._tokens[-1] if self._tokens else _Token(_END, "operator", 0)

    def _take(self) -> str:
        return self._tokens.pop().text if self._tokens else _END

    def _accept(self, *texts: str) -> str:
        return self._take() if self._next.text in texts else ""

    def _skip(self, *texts: str) -> None:
        while self._accept(*texts):
            pass

    def _take_until(self, *ends: str) -> tuple[str, ...]:
        """Return the tokens before one of `ends`, and drop that one."""
        words = []
        while self._next.text not in (*ends, _END):
            words.append(self._take())
        self._take()
        return tuple(words)

    def block(self, *ends: str) -> Block:
        """Parse the commands before one of `ends`, which is left for the caller."""
        commands = []
        self._skip(*_SEPARATORS)
        while self._next.text not in (*ends, _END):
            remaining = len(self._tokens)
            command = self._chain()
            commands.append(Block((command,), is_subshell=True) if self._accept("&") else command)
            if len(self._tokens) == remaining:
                self._take()
            self._skip(*_SEPARATORS)
        return Block(tuple(commands))

    def _block_through(self, end: str) -> Block:
        block = self.block(end)
        self._take()
        return block

    def _chain(self) -> Node:
        chain = self._pipeline()
        while operator := self._accept("&&", "||"):
            self._skip("\n")
            following = self._pipeline()
            chain = If(chain, following, None) if operator == "&&" else If(chain, None, following)
        return chain

    def _pipeline(self) -> Node:
        if self._accept("!"):
            return Not(self._pipeline())
        commands = [self._command()]
        while self._accept("|"):
            self._skip("\n", "&")
            commands.append(self._command())
        return Pipeline(tuple(commands)) if len(commands) > 1 else commands[0]

    def _command(self) -> Node:
        compound = self._compound()
        if compound is None:
            return self._simple()
        if self._next.kind == "redirect":  # Such as `done < <(find ...)`, which feeds the command like a pipe.
            return Block((Pipeline((self._simple(), compound)),))
        return compound

    def _compound(self) -> Node | None:
        match self._accept("{", "(", "if", "while", "until", "for", "case", "function"):
            case "{":
                return self._block_through("}")
            case "(":
                return Block((self._block_through(")"),), is_subshell=True)
            case "if":
                return self._if()
            case "while":
                return Loop(self._block_through("do"), self._block_through("done"))
            case "until":
                return Loop(Not(self._block_through("do")), self._block_through("done"))
            case "for":
                variable = self._take()
                items = self._take_until("do")[1:]
                return Loop(None, self._block_through("done"), variable, items)
            case "case":
                return self._case()
            case "function":
                return self._function(self._take())
        return None

    def _if(self) -> If:
        condition = self._block_through("then")
        then = self.block("elif", "else", "fi")
        keyword = self._take()
        if keyword == "elif":
            return If(condition, then, self._if())
        return If(condition, then, self._block_through("fi") if keyword == "else" else Block(()))

    def _case(self) -> Case:
        word = self._take()
        self._take_until("in")
        arms = []
        self._skip("\n")
        while self._next.text not in ("esac", _END):
            patterns = tuple(pattern for pattern in self._take_until(")") if pattern not in ("(", "|"))
            arms.append((patterns, self.block(";;", "esac")))
            self._skip(";;", *_SEPARATORS)
        self._take()
        return Case(word, tuple(arms))

    def _function(self, name: str) -> Function:
        if self._accept("("):
            self._accept(")")
        self._skip("\n")
        return Function(name, self._command())

    def _simple(self) -> Node:
        line = self._next.line
        if self._accept("[["):
            return Simple(("test", *self._take_until("]]")), (), line)
        words: list[str] = []
        redirections: list[str] = []
        while self._next.kind != "operator":
            if self._next.kind == "word":
                words.append(self._take())
                continue
            self._take()
            if self._accept("("):
                redirections += self._take_until(")")
            elif self._next.kind == "word":
                redirections.append(self._take())
        if words and self._next.text == "(":
            if len(words) == 1 and not words[0].endswith("="):
                return self._function(words[0])
            self._take()
            items = self._take_until(")")
            if words[-1].endswith("="):  # An array is kept as one value.
                words[-1] += "\\ ".join(items)
            else:  # An extended glob, such as `!(member)`, may match anything.
                words[-1] = words[-1][:-1] + "*"
        return Simple(tuple(words), tuple(redirections), line)
