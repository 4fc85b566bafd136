"""Read an inventory file into YAML nodes that keep their line numbers. No object is ever constructed from a tag."""

from __future__ import annotations

import difflib
import re
import stat
from pathlib import Path

import yaml

from requorum.inventory.problem import InventoryError, InventoryProblem, invisible_advice, printable

MAX_BYTES = 1 << 18
"""The size limit. An inventory of a hundred hosts takes about 10 KiB."""

_FILE_FIELD = "inventory"
_SECTION = re.compile(r"\[[\w.-]+(:(children|vars))?\]\s*(#.*)?")
"""The first line of an Ansible inventory in INI format."""
_EXAMPLE = "start from inventories/external.yaml"


def read(path: Path) -> bytes:
    """Return the file's bytes. Raises InventoryError if it is missing, not a regular file, too large or unreadable."""
    try:
        found = path.stat()
        if stat.S_ISDIR(found.st_mode):
            raise _file_error(path, "a file", "a directory", "give the path of the inventory file")
        if not stat.S_ISREG(found.st_mode):
            # A pipe can be read only once, but workers and a resumed run read the inventory again.
            raise _file_error(
                path, "a regular file", "a pipe or a device", "save the inventory to a file and give its path"
            )
        if found.st_size > MAX_BYTES:
            raise _file_error(path, f"at most {MAX_BYTES} bytes", f"{found.st_size} bytes", "is this the right file?")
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
    """Return the single YAML document in `data`. Raises InventoryError unless there is exactly one valid document."""
    text = _decode(path, data)
    first = next((line for line in text.splitlines() if line.strip() and line.strip()[0] not in "#;"), "")
    if _SECTION.fullmatch(first.strip()):
        raise _ansible_error(path)
    try:
        loader = yaml.SafeLoader(text)
    except yaml.reader.ReaderError as error:
        line = text.count("\n", 0, error.position) + 1
        raise _file_error(path, "text", "a control character", "remove it (`cat -A` shows it)", line) from None
    try:
        root = loader.get_node() if loader.check_node() else None
        second = loader.get_node() if loader.check_node() else None
    except yaml.MarkedYAMLError as error:
        raise _syntax_error(path, text, error, _open_bracket(loader, text)) from None
    except RecursionError:
        raise _file_error(path, "YAML a few levels deep", "hundreds of levels", _EXAMPLE) from None
    except (ValueError, OverflowError):  # PyYAML raises these for escapes and directives with out-of-range numbers
        raise _file_error(
            path, "YAML", "an escape or a directive with an out-of-range number", "remove it", loader.line + 1
        ) from None
    if second is not None:
        raise _file_error(
            path,
            "one YAML document",
            "a second one",
            "keep one; remove the line `---` between them",
            second.start_mark.line + 1,
        )
    if root is None or (isinstance(root, yaml.ScalarNode) and root.tag.endswith(":null")):
        raise _file_error(path, "an inventory", "an empty file" if not data.strip() else "no content", _EXAMPLE)
    if isinstance(root, yaml.MappingNode) and [key.value for key, _ in root.value] == ["all"]:
        raise _ansible_error(path)
    return root


def _ansible_error(path: Path) -> InventoryError:
    """Return the error for an Ansible inventory, which an OpenShift administrator may well pass by mistake."""
    fix = f"copy inventories/static-pod.yaml, and refer to this file there: `ansible_inventory: {printable(str(path))}`"
    return _file_error(path, "a Requorum inventory", "an Ansible inventory", fix)


def _decode(path: Path, data: bytes) -> str:
    if data.startswith((b"\xff\xfe", b"\xfe\xff")):
        raise _file_error(path, "UTF-8 text", "UTF-16", "save the file as UTF-8")
    if b"\0" in data:
        line = data.count(b"\n", 0, data.index(b"\0")) + 1
        raise _file_error(path, "UTF-8 text", "binary data", "is this the right file?", line)
    try:
        return data.decode("utf-8-sig")
    except UnicodeDecodeError as error:
        line = error.object.count(b"\n", 0, error.start) + 1  # error.object excludes any byte order mark
        byte = error.object[error.start]
        found, fix = f"the byte 0x{byte:02x}", "save the file as UTF-8"
        if byte == 0xED:  # the first byte of an encoded surrogate, which UTF-8 forbids
            found, fix = "a lone surrogate", "remove it by retyping the line"
        raise _file_error(path, "UTF-8 text", found, fix, line) from None


def _open_bracket(loader: yaml.SafeLoader, text: str) -> yaml.Mark | None:
    """Return the position of the innermost bracket or brace that was still open when parsing stopped, if any."""
    return next((mark for mark in reversed(loader.marks) if text[mark.index : mark.index + 1] in ("{", "[")), None)


def _syntax_error(path: Path, text: str, error: yaml.MarkedYAMLError, opened: yaml.Mark | None) -> InventoryError:
    found = printable(error.problem or error.context or "something else")
    mark = error.problem_mark or error.context_mark
    line = mark.line + 1 if mark else 1
    lines = text.splitlines()
    source_line = lines[line - 1] if line <= len(lines) else ""
    if "\t" in source_line and (
        "\\t" in found or source_line[: len(source_line) - len(source_line.lstrip())].count("\t")
    ):
        return _file_error(
            path, "spaces", "a tab", "replace tabs with spaces, including those between a name and its value", line
        )
    # A no-break space joins two lines into one scalar, and the parser reports the second line.
    for number in (line, line - 1):
        if 0 < number <= len(lines) and not lines[number - 1].startswith("#") and invisible_advice(lines[number - 1]):
            return _file_error(path, "YAML", f"a syntax error ({found})", invisible_advice(lines[number - 1]), number)
    if "undefined alias" in found:
        fix = "define it first (`&name`), or quote a value that begins with `*`"
    elif error.context == "while scanning a quoted scalar" and error.context_mark and "end of stream" in found:
        line = error.context_mark.line + 1
        fix = f"close the quote that opens here, in column {error.context_mark.column + 1}"
    elif opened and error.problem and ("expected ',' or" in error.problem or "stream end" in error.problem):
        # The parser notices an unclosed bracket further down. Point to where it was opened.
        at = "" if line == opened.line + 1 else " at the end" if line > len(lines) else f" in line {line}"
        found, line = found + at, opened.line + 1
        bracket = text[opened.index]
        fix = f"close the `{bracket}` in column {opened.column + 1}, or add the missing comma"
    else:
        fix = "check the indentation, the colon (`name: value`) and open quotes or brackets here and one line above"
    return _file_error(path, "YAML", f"a syntax error ({found})", fix, line)


def _suggest_file(path: Path) -> str:
    try:
        siblings = [entry.name for entry in path.parent.iterdir() if entry.is_file()]
    except OSError:
        return f"the directory {printable(str(path.parent))} cannot be read either; check the path"
    near = difflib.get_close_matches(path.name, siblings, n=1)
    return f"did you mean {printable(str(path.parent / near[0]))}?" if near else f"check the path, or {_EXAMPLE}"


def _file_error(path: Path, expected: str, found: str, fix: str, line: int = 1) -> InventoryError:
    return InventoryError((InventoryProblem(path, line, _FILE_FIELD, expected, found, fix),))
