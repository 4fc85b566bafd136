"""Read an inventory file into YAML nodes that keep their line numbers. No object is ever constructed from a tag."""

import re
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
from requorum.common.parsing.text_file import NotTextError, decode_text
from requorum.common.parsing.utf8 import printable
from requorum.common.shell import quote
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
            with path.open(encoding="utf-8", errors="replace") as file:
                _refuse_ansible_text(path, file.read(MAX_BYTES))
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
    try:
        original = decode_text(data)
    except NotTextError as error:
        raise _file_error(path, "UTF-8 text", error.fault, error.fix, error.line) from None
    try:
        roots = _documents(path, _for_yaml(original))
    except InventoryError:
        _refuse_ansible_text(path, original)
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
    except ValueError, OverflowError:  # PyYAML raises these for escapes and directives with out-of-range numbers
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
    fix = f"convert it: `requorum init --from-ansible {printable(quote(path))}`"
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


def _for_yaml(text: str) -> str:
    """Return the text as the YAML parser needs it, with every character in its position.

    No-break spaces, which come from web pages, and tabs that do not indent become spaces.
    """
    spaced = _TABS_BEFORE_NOTHING.sub(lambda match: " " * len(match[0]), text.replace("\xa0", " "))
    return without_tabs(spaced) if "\t" in spaced else spaced
