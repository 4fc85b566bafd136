"""Apply the allow-list to a whole file: an environment file, a unit file, a shell script or YAML.

A character is recorded only if a parser finds it in a name or in a harmless value. Line breaks always stay.

Parsers mark the characters of the text, and `_render` replaces those that are not marked as shown. Several parsers may
read one text. If they disagree, the character is hidden: `_hide` overwrites a mark, and `_show` does not.
"""

import re
from collections.abc import Sequence
from contextlib import suppress
from functools import lru_cache
from itertools import groupby

from requorum.common.parsing import env_file, shell_words, unit_file
from requorum.common.parsing.secrets import HARMLESS_SETTINGS, HARMLESS_VARIABLES, MEMBER_LIST, redact_value
from requorum.common.parsing.urls import HIDDEN
from requorum.common.parsing.words import Word, common_length
from requorum.common.parsing.yaml_secrets import is_yaml_mapping, redact_yaml

Marks = dict[int, bool]
"""For an offset in a text: True if the character may be shown, False if it may be a secret. Others are not shown either."""

_HARMLESS_DIRECTIVES = frozenset({
    "After", "Before", "Wants", "Requires", "Conflicts", "PartOf", "BindsTo", "WantedBy", "RequiredBy", "Alias",
    "Type", "User", "Group", "WorkingDirectory", "StateDirectory", "EnvironmentFile", "KillMode", "NotifyAccess",
    "Restart", "RestartSec", "TimeoutStartSec", "TimeoutStopSec", "LimitNOFILE",
    "Image", "ContainerName", "Volume", "VolumeName", "PublishPort", "Network",
})  # fmt: skip
_SECTION = re.compile(r"^[ \t]*\[(?:Unit|Service|Install|Container|Volume|Pod|Image)\](?=[ \t\r]*$)", re.MULTILINE)
_UNIT_PATH = re.compile(r"\.(?:service|container)$|[./](?:service|container)\.d/[^/]+\.conf$")
_FLAG = re.compile(r"--?([a-z][a-z0-9-]*)(=|\Z)")
_ASSIGNMENT = re.compile(rf"({env_file.NAME.pattern})=")
_SHELL = re.compile(r"(?:/[\w/]+/)?(?:ba|da)?sh")
_HARMLESS_WORD = re.compile(
    rf"exec|export|(?:/[\w./-]+/)?etcd|{_SHELL.pattern}|\$@|\$\{{?\w*(?:OPTS|OPTIONS|ARGS|FLAGS)\}}?"
)
_SWALLOWED = re.compile(r"\\\n(\w+=(?!https?://).*)")
"""An assignment that a stray backslash has joined to the value before it."""
_REFERENCE = re.compile(r"\$\{\w+\}")


def redact_file(path: str, text: str) -> str:
    """Return what may be recorded of a configuration file, line for line. The format follows from the path or the text."""
    if _UNIT_PATH.search(path):
        return redact_unit_file(text)
    if text.startswith("#!"):
        return _render(text, _script_marks(text))
    if path.endswith((".yaml", ".yml", ".json")) or is_yaml_mapping(text):
        return redact_yaml(text, shows_settings=True)
    return redact_unit_file(text) if _SECTION.search(text) else redact_env_file(text)


@lru_cache(maxsize=32)
def redact_env_file(text: str) -> str:
    """Return an environment file without anything that is a secret as systemd or as a shell reads it."""
    shell_marks = _script_marks(text)
    marks: Marks = {}
    for at, is_shown in shell_marks.items():
        # A shell takes `ETCD_NAME = m0` for a command, and hides it. That line is left to systemd's reading below.
        # But if the shell also hides the line break before it, a secret value continues here, and must stay hidden.
        line_break = text.rfind("\n", 0, at)
        continues_secret = shell_marks.get(line_break) is False
        if is_shown or continues_secret:
            marks[at] = is_shown
    with suppress(env_file.EnvFileError):
        # Old versions read an unclosed quote to the end of the text, so this reading also covers a damaged file.
        for version in (env_file.OLDEST_SYSTEMD, env_file.NEWEST_SYSTEMD):
            for variable in env_file.assignments(text, "", systemd_version=version):
                _mark_word(marks, text, variable, _value_marks(variable.key, variable.value))
                # A line of base64 that ends in padding looks like an assignment, and its "name" is the secret.
                if variable.key in HARMLESS_VARIABLES or variable.value.strip("="):
                    _show(marks, text.rfind(variable.key, 0, variable.start), variable.start)
    return _render(text, marks)


def redact_unit_file(text: str) -> str:
    """Return a unit file or drop-in with the names of its directives and their harmless values."""
    marks: Marks = {}
    with suppress(unit_file.UnitFileError):
        for directive in unit_file.directives(text, "", env_file.NEWEST_SYSTEMD):
            is_command = re.fullmatch(r"Exec(?:(?:Start|Stop)(?:Pre|Post)?|Reload|Condition)", directive.name)
            is_known = is_command or directive.name in {"Environment", *_HARMLESS_DIRECTIVES}
            # Any other name is shown only if it cannot be a line of base64 that ends in padding.
            is_plausible = re.fullmatch(r"[A-Z][A-Za-z]+", directive.name) and directive.value.strip("=")
            if is_known or is_plausible:
                name_at = text.rfind(directive.name, 0, directive.start)
                _show(marks, name_at, text.find("=", name_at) + 1 if name_at >= 0 else name_at)
            if directive.name in _HARMLESS_DIRECTIVES:
                _mark_word(marks, text, directive, _harmless_marks(directive.value))
            elif directive.name == "Environment":
                _mark_arguments(marks, text, unit_file.environment(directive))
            elif directive.name in ("Exec", "PodmanArgs"):  # of Quadlet
                with suppress(unit_file.UnitFileError):
                    _mark_arguments(marks, text, list(unit_file.words(directive)))
            elif is_command:
                with suppress(unit_file.UnitFileError):
                    for command in unit_file.commands(directive):
                        _mark_arguments(marks, text, [command.executable, *command.arguments])
                        _show(marks, command.executable.start, command.executable.start + len(command.prefix))
    for section in _SECTION.finditer(text):
        _show(marks, *section.span())
    return _render(text, marks)


def _script_marks(text: str) -> Marks:
    """Mark shell text up to the first part whose end is unknown: a syntax error or a here-document."""
    marks: Marks = {}
    with suppress(shell_words.ShellSyntaxError):
        for command in shell_words.commands(text, {}):
            _mark_arguments(marks, text, command.words)
            if command.operator.startswith("<<"):
                break
    return marks


def _mark_arguments(marks: Marks, text: str, words: Sequence[Word]) -> None:
    """Mark the words of a command, which may be flags, their values, assignments or a script for `sh -c`."""
    values = [word.value for word in words]
    for at, word in enumerate(words):
        value = word.value
        before = values[at - 1] if at else ""
        flag = _FLAG.match(value)
        flag_before = _FLAG.fullmatch(before)
        follows_harmless_flag = flag_before and flag_before[1] in HARMLESS_SETTINGS and not flag_before[2]
        inner: Marks = {}  # By offset in `value`. A word that matches no case below is hidden.
        if flag and flag[1] in HARMLESS_SETTINGS:  # --name=m0
            inner = _with_name(flag.end(), _harmless_marks(value[flag.end() :]))
        elif flag and value.startswith("--"):  # Of any other flag, only the name is shown.
            inner = _with_name(flag.end(), {})
        elif follows_harmless_flag and not value.startswith("-"):  # the m0 of `--name m0`
            inner = _harmless_marks(value)
        elif re.fullmatch(r"-[a-z]*c", before) and any(map(_SHELL.fullmatch, values[:at])):  # the script of `sh -c`
            inner = _script_marks(value)
        elif _HARMLESS_WORD.fullmatch(value):
            inner = _with_name(len(value), {})
        elif (name := _ASSIGNMENT.match(value)) and not before.startswith("-"):
            rest = value[name.end() :]
            # A line of base64 that ends in padding looks like an assignment, and its "name" is the secret.
            if name[1] in HARMLESS_VARIABLES or rest.strip("=\r"):
                inner = _with_name(name.end(), _value_marks(name[1], rest))
        _mark_word(marks, text, word, inner)


def _value_marks(name: str, value: str) -> Marks:
    """Mark the value of a variable. One that is not harmless itself may contain flags for etcd."""
    if name in HARMLESS_VARIABLES or MEMBER_LIST.fullmatch(value):
        return _harmless_marks(value)
    marks: Marks = {}
    words = unit_file.split_variable(value)
    flags = [_FLAG.match(word.value) for word in words]
    if flags and flags[0] and any(flag and flag[1] in HARMLESS_SETTINGS for flag in flags):
        _mark_arguments(marks, value, words)
    return marks


def _harmless_marks(value: str) -> Marks:
    """Mark the beginning and the end that `redact_value` leaves of a value."""
    # A reference such as ${HOST} is no secret. A plain word of the same length stands in for it, so the offsets hold.
    value = _REFERENCE.sub(lambda match: "x" * len(match[0]), value)
    shown = redact_value(value)
    head = common_length(value, shown)
    tail = common_length(value[head:][::-1], shown[head:][::-1])
    return dict.fromkeys([*range(head), *range(len(value) - tail, len(value))], True)


def _with_name(length: int, value: Marks) -> Marks:
    """Return the marks of a word whose first `length` characters are a name, which is shown. The value follows it."""
    return dict.fromkeys(range(length), True) | {length + at: is_shown for at, is_shown in value.items()}


def _mark_word(marks: Marks, text: str, word: Word, inner: Marks) -> None:
    """Transfer the marks of a word's value to the text. Quotes are shown if some of the value is.

    `inner` has offsets in the value, which lacks quotes and escapes. `word.spans` gives each one's place in the text.
    """
    for index, (start, end) in enumerate(word.spans):
        if inner.get(index):
            _show(marks, start, end)
        else:
            _hide(marks, start, end)
    for swallowed in _SWALLOWED.finditer(text, word.start, word.end):
        _hide(marks, *swallowed.span(1))
    if any(inner.values()) or not word.value:
        for at in range(word.start, word.end):
            if text[at] in "'\"":
                marks.setdefault(at, True)


def _hide(marks: Marks, start: int, end: int) -> None:
    """Hide a range, even if another reading has shown it."""
    for at in range(start, end):
        marks[at] = False


def _show(marks: Marks, start: int, end: int) -> None:
    """Show a range, except for what is already hidden."""
    for at in range(start, end):
        marks.setdefault(at, True)


def _render(text: str, marks: Marks) -> str:
    """Return the text with a placeholder for each part of a line that is not shown."""
    # The structure of the file stays visible: where a comment begins, and where a line is continued.
    for comment in re.finditer(r"^[ \t]*([#;])", text, re.MULTILINE):
        _show(marks, *comment.span(1))
    for backslash in re.finditer(r"\\\r?$", text, re.MULTILINE):
        marks[backslash.start()] = True  # Even within a secret.

    def is_shown_at(at: int) -> bool:
        return text[at] == "\n" or marks.get(at, False)

    parts: list[str] = []
    for is_shown, offsets in groupby(range(len(text)), is_shown_at):
        part = "".join(text[at] for at in offsets)
        shown_before = parts[-1].rpartition("\n")[2].strip() if parts else ""
        if is_shown or not part.strip():
            parts.append(part)
        elif shown_before in ("#", ";"):  # the text of a comment
            parts.append(f" {HIDDEN}")
        else:  # The blanks around it stay.
            parts.append(re.sub(r"(?s)\S(?:.*\S)?", HIDDEN, part))
    return "".join(parts)
