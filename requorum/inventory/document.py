"""Read an inventory file into YAML nodes that keep their line numbers. No object is ever constructed from a tag."""

from __future__ import annotations

import codecs
import re
import shlex
import stat
from contextlib import suppress
from pathlib import Path

import yaml

from requorum.common import bundle
from requorum.common.parsing.bounded_yaml import (
    FAST_LOADER,
    MAX_ALIASED_IN_CONFIG,
    YamlLimitError,
    check_limits,
    without_tabs,
)
from requorum.common.parsing.utf8 import printable
from requorum.inventory import hints
from requorum.inventory.host_list import MAX_HOSTS
from requorum.inventory.problem import InventoryError, InventoryProblem, invisible_advice, password_problem, quoted

MAX_BYTES = 1 << 18
"""The size limit. An inventory of a hundred hosts takes about 10 KiB."""

_LARGE = 1 << 14
"""A longer text is given to libyaml first. PyYAML's own parser describes errors better, but is slow."""
_FILE_FIELD = "inventory"
_ANSIBLE_TEXT = re.compile(r"^(\[[\w.-]+(:(children|vars))?\] *(#.*)?$|[^\s#]+ +ansible_\w+=|all: *$)", re.MULTILINE)
"""A section or a host of an Ansible inventory in INI format, or the top group of one in YAML."""
_OWN_TEXT = re.compile(r"^cluster *:", re.MULTILINE | re.IGNORECASE)
_EXAMPLE = f"run `requorum init`, or start from {bundle.shown('inventories/external.yaml')}"

_PLACEHOLDER = "\ufffd"
"""Stands for a character that YAML forbids. That is harmless in a comment, and an error anywhere else."""

_MARKS = (
    (codecs.BOM_UTF32_LE, "utf-32"),
    (codecs.BOM_UTF32_BE, "utf-32"),
    (codecs.BOM_UTF16_LE, "utf-16"),
    (codecs.BOM_UTF16_BE, "utf-16"),
)
_FORBIDDEN = re.compile("[\x00-\x08\x0b\x0c\x0e-\x1f\x7f-\x84\x86-\x9f\ud800-\udfff\ufffe\uffff]")
_TABS_BEFORE_NOTHING = re.compile(r"^[ \t]+(?=#|$)", re.MULTILINE)


def read(path: Path) -> bytes:
    """Return the file's bytes. Raises InventoryError if it is missing, not a regular file, too large or unreadable."""
    try:
        status = path.stat()
        if stat.S_ISDIR(status.st_mode):
            raise _file_error(path, "a file", "a directory", "give the path of the inventory file")
        if not stat.S_ISREG(status.st_mode):
            # A pipe can be read only once, but workers and a resumed run read the inventory again.
            raise _file_error(
                path, "a regular file", "a pipe or a device", "save the inventory to a file and give its path"
            )
        if status.st_size > MAX_BYTES:
            with path.open("rb") as file:
                _refuse_ansible_text(path, _decode(file.read(MAX_BYTES)))
            expected = f"at most {MAX_BYTES} bytes and {MAX_HOSTS:,} hosts"
            raise _file_error(path, expected, f"{status.st_size} bytes", "is this the right file?")
        return path.read_bytes()
    except FileNotFoundError:
        raise _file_error(path, "a file", "no such file", _suggest_file(path)) from None
    except PermissionError:
        raise _file_error(
            path,
            "a readable file",
            "permission denied",
            "run as a user who can read it, or change its permissions",
        ) from None
    except (OSError, ValueError) as error:
        reason = error.strerror if isinstance(error, OSError) else str(error)
        raise _file_error(path, "a readable file", printable(reason or repr(error)), "check the path") from None


def compose(path: Path, data: bytes) -> yaml.Node:
    """Return the YAML document in `data`. Raises InventoryError unless exactly one document has content."""
    original = _decode(data)
    if "\0" in original:
        line = original.count("\n", 0, original.index("\0")) + 1
        raise _file_error(path, "UTF-8 text", "binary data", "is this the right file?", line)
    try:
        roots = _documents(path, _for_yaml(original))
    except InventoryError as error:
        _refuse_ansible_text(path, original)
        _refuse_forbidden(path, original, error.problems[0].line, before="#")
        raise
    if not roots:
        raise _file_error(path, "an inventory", "no content" if original.strip() else "an empty file", _EXAMPLE)
    if len(roots) > 1:
        fix = "keep one cluster per file; if both parts belong together, remove the line `---` between them"
        raise _file_error(path, "one YAML document", "a second one", fix, roots[1].start_mark.line + 1)
    if not isinstance(roots[0], yaml.MappingNode):
        _refuse_ansible_text(path, original)
    elif _has_ansible_groups(roots[0]):
        raise _ansible_error(path)
    if _first_forbidden(original):
        for node in _scalars(roots[0]):
            if _PLACEHOLDER in node.value:
                for line in range(node.start_mark.line, node.end_mark.line + 1):
                    _refuse_forbidden(path, original, line + 1)
    return roots[0]


def _documents(path: Path, text: str) -> list[yaml.Node]:
    try:
        check_limits(text, MAX_ALIASED_IN_CONFIG)
    except YamlLimitError as error:
        line = error.problem_mark.line + 1 if error.problem_mark else 1
        raise _file_error(path, "simple YAML", str(error.problem), "write the fields out", line) from None
    if len(text) > _LARGE:
        with suppress(yaml.YAMLError):
            return _with_content(FAST_LOADER(text))
    loader = yaml.SafeLoader(text)
    try:
        return _with_content(loader)
    except yaml.MarkedYAMLError as error:
        raise _syntax_error(path, text, error, _open_bracket(loader, text)) from None
    except (ValueError, OverflowError):  # PyYAML raises these for escapes and directives with out-of-range numbers
        raise _file_error(
            path, "YAML", "an escape or a directive with an out-of-range number", "remove it", loader.line + 1
        ) from None


def _with_content(loader: yaml.SafeLoader) -> list[yaml.Node]:
    roots = []
    while loader.check_node():
        root = loader.get_node()
        if root is not None and not root.tag.endswith(":null"):
            roots.append(root)
    return roots


def _scalars(node: yaml.Node) -> list[yaml.Node]:
    if isinstance(node, yaml.ScalarNode):
        return [node]
    children = [child for pair in node.value for child in pair] if isinstance(node, yaml.MappingNode) else node.value
    return [scalar for child in children for scalar in _scalars(child)]


def _refuse_forbidden(path: Path, text: str, line: int, before: str = "\n") -> None:
    """Raise InventoryError if a line has a character that YAML forbids, ahead of any `before`."""
    content = "".join(text.split("\n")[line - 1 : line]).partition(before)[0]
    if fault := _first_forbidden(content):
        raise _file_error(path, "UTF-8 text", *fault, line) from None


def _refuse_ansible_text(path: Path, text: str) -> None:
    if _ANSIBLE_TEXT.search(text) and not _OWN_TEXT.search(text):
        raise _ansible_error(path) from None


def _has_ansible_groups(root: yaml.MappingNode) -> bool:
    """Return whether a mapping has no cluster name, and a group that only an Ansible inventory would have."""
    groups = {key.value.lower(): value for key, value in root.value if isinstance(key, yaml.ScalarNode)}
    if "cluster" in groups or "<<" in groups:
        return False
    for name, group in groups.items():
        keys = [key.value for key, _ in group.value] if isinstance(group, yaml.MappingNode) else []
        is_own = name.startswith("x-") or hints.likely_meant(name, hints.TOP_FIELDS)
        has_group_keys = "children" in keys or "vars" in keys
        if name == "all" or has_group_keys or ("hosts" in keys and not is_own):
            return True
    return False


def _ansible_error(path: Path) -> InventoryError:
    fix = f"convert it: `requorum init --from-ansible {printable(shlex.quote(str(path)))}`"
    return _file_error(path, "a Requorum inventory", "an Ansible inventory", fix)


def _open_bracket(loader: yaml.SafeLoader, text: str) -> yaml.Mark | None:
    """Return the position of the innermost bracket or brace that was still open when parsing stopped, if any."""
    return next((mark for mark in reversed(loader.marks) if text[mark.index : mark.index + 1] in ("{", "[")), None)


def _syntax_error(path: Path, text: str, error: yaml.MarkedYAMLError, opened: yaml.Mark | None) -> InventoryError:
    fault = printable(error.problem or error.context or "something else")
    mark = error.problem_mark or error.context_mark
    line = mark.line + 1 if mark else 1
    lines = text.splitlines()
    source_line = lines[line - 1] if line <= len(lines) else ""
    context_line = error.context_mark.line + 1 if error.context_mark else line
    begun = context_line if error.context == "while scanning a simple key" else line
    # The parser's message may quote a part of the password.
    for number in (line, begun, context_line):
        if number <= len(lines) and hints.has_password(lines[number - 1]):
            return InventoryError((password_problem(path, number, _FILE_FIELD),))
    indentation = source_line[: len(source_line) - len(source_line.lstrip())]
    if "\t" in indentation or ("\t" in source_line and "\\t" in fault):
        return _file_error(path, "spaces", "a tab", "replace tabs with spaces", line)
    # A name that is not followed by a colon and a space is joined to the next line, and the parser reports that line.
    for number in (begun, line - 1):
        if 0 < number <= len(lines) and (fix := hints.missing_space(lines[number - 1].lstrip(" -"))):
            return _file_error(path, "`name: value`", quoted(lines[number - 1].strip()), fix, number)
    for number in (line, line - 1):
        if 0 < number <= len(lines) and (fix := invisible_advice(lines[number - 1].partition("#")[0])):
            return _file_error(path, "YAML", f"a syntax error ({fault})", fix, number)
    if source_line.lstrip().startswith("```"):
        fix = "remove the lines with ```, which are Markdown"
    elif "undefined alias" in fault:
        fix = "define it first (`&name`), or quote a value that begins with `*`"
    elif error.context == "while scanning a quoted scalar" and error.context_mark and "end of stream" in fault:
        line = context_line
        fix = f"close the quote that opens here, in column {error.context_mark.column + 1}"
    elif opened and mark and re.match(r"\[\w+:\w+", text[mark.index :]):
        fix = "put a name that has a range in quotes when it is inside brackets or braces"
    elif opened and mark and text[: mark.index + 1].endswith("${"):
        fix = "put a path that has `${NAME}` in quotes when it is inside brackets or braces"
    elif begun != line:
        line, fix = begun, "add the colon and a space after the name (`name: value`), or a dash before a list item"
    elif opened and error.problem and ("expected ',' or" in error.problem or "stream end" in error.problem):
        # The parser notices an unclosed bracket further down. Point to where it was opened.
        if line != opened.line + 1:
            fault += " at the end" if line > len(lines) else f" in line {line}"
        line = opened.line + 1
        bracket = text[opened.index]
        fix = f"close the `{bracket}` in column {opened.column + 1}, or add the missing comma"
    else:
        fix = "check the indentation, the colon (`name: value`) and open quotes or brackets here and one line above"
    return _file_error(path, "YAML", f"a syntax error ({fault})", fix, line)


def _suggest_file(path: Path) -> str:
    try:
        siblings = [entry.name for entry in path.parent.iterdir() if entry.is_file()]
    except OSError:
        return f"the directory {printable(str(path.parent))} cannot be read either; check the path"
    near = [name for name in siblings if name.endswith((".yaml", ".yml")) and _is_slip(path.stem, Path(name).stem)]
    return f"did you mean {printable(str(path.parent / min(near)))}?" if near else f"check the path, or {_EXAMPLE}"


def _is_slip(typed: str, name: str) -> bool:
    """Return whether `typed` is `name`, but for its case or an inner letter that is missing or swapped with the next.

    Any other similar name, such as prod-b for prod-a, is probably another cluster's.
    """
    name = hints.fold(name)
    inner = [at for at in range(1, len(name) - 1) if name[at : at + 2].isalpha()]
    slips = (name[:at] + middle + name[at + 2 :] for at in inner for middle in (name[at + 1], name[at + 1] + name[at]))
    return hints.fold(typed) in (name, *slips)


def _file_error(path: Path, expected: str, found: str, fix: str, line: int = 1) -> InventoryError:
    return InventoryError((InventoryProblem(path, line, _FILE_FIELD, expected, found, fix),))


def _decode(data: bytes) -> str:
    """Return the text with line feeds as line ends. A byte that is not UTF-8 becomes a lone surrogate."""
    encoding = next((name for mark, name in _MARKS if data.startswith(mark)), "")
    if not encoding and re.match(rb"(?:[^\0]\0){4}|(?:\0[^\0]){4}", data):
        encoding = "utf-16-le" if data[0] else "utf-16-be"
    text = data.decode(encoding, "replace") if encoding else data.decode("utf-8", "surrogateescape")
    # Joined files have a byte order mark at the start of each part. DOS editors end a file with Ctrl-Z.
    return re.sub("(?m)^\ufeff+", "", re.sub(r"\r\n?", "\n", text)).removesuffix("\x1a")


def _for_yaml(text: str) -> str:
    """Return the text as the YAML parser needs it, with every character in its position.

    No-break spaces, which come from web pages, and tabs that do not indent become spaces.
    """
    spaced = _TABS_BEFORE_NOTHING.sub(lambda match: " " * len(match[0]), text.replace("\xa0", " "))
    return _FORBIDDEN.sub(_PLACEHOLDER, without_tabs(spaced) if "\t" in spaced else spaced)


def _first_forbidden(line: str) -> tuple[str, str] | None:
    """Return a description of the first character in a line that YAML forbids, and the fix."""
    match = _FORBIDDEN.search(line)
    if match is None:
        return None
    if "\udc80" <= match[0] <= "\udcff":
        return f"the byte 0x{ord(match[0]) - 0xDC00:02x}", "save the file as UTF-8"
    return "a control character", "remove it (`cat -A` shows it)"
