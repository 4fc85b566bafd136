"""Read Ansible's files: text, YAML, and the directories group_vars/ and host_vars/.

No error shows a file's content, because any line may contain a password.
"""

import os
import stat
from dataclasses import dataclass
from pathlib import Path

import yaml

from requorum.common.files import is_directory, is_present, list_directory
from requorum.common.parsing import bounded_yaml
from requorum.common.parsing.bounded_yaml import NO_YAML, locate_error, without_tabs
from requorum.common.parsing.text_file import NotTextError, decode_text
from requorum.hosts.clients.ansible.facts import MAX_BYTES
from requorum.hosts.clients.ansible.inventory import VAULT, YAML_SUFFIXES
from requorum.inventory.init_errors import InitError, NeedsAnsibleError


@dataclass(frozen=True, slots=True)
class Encrypted:
    """A `!vault` value."""


class _Loader(yaml.SafeLoader):
    """Accept Ansible's tags. Dates and `=` stay text, so that a variable of no interest here cannot fail to load."""


_Loader.add_constructor("!vault", lambda loader, node: Encrypted())
_Loader.add_constructor("!vault-encrypted", lambda loader, node: Encrypted())
for _tag in ("!unsafe", "tag:yaml.org,2002:timestamp", "tag:yaml.org,2002:value"):
    _Loader.add_constructor(_tag, lambda loader, node: node.value if isinstance(node, yaml.ScalarNode) else None)


def read_text(path: Path) -> str:
    """Return a file's text. Raises InitError if it is unreadable, too large or encrypted."""
    try:
        status = path.stat()
        if not stat.S_ISREG(status.st_mode) and not stat.S_ISFIFO(status.st_mode):
            raise InitError(f"{path} is not a regular file.")
        with path.open("rb") as file:
            data = file.read(MAX_BYTES + 1)
    except OSError as error:
        raise InitError(f"{path} cannot be read: {error.strerror or error}.") from None
    if len(data) > MAX_BYTES:
        raise InitError(f"{path} is larger than the limit of {MAX_BYTES >> 20} MiB.")
    try:
        text = decode_text(data)
    except NotTextError as error:
        raise InitError(f"{path} cannot be read: {error}.") from None
    if text.startswith(VAULT):
        raise NeedsAnsibleError(f"{path} is encrypted with ansible-vault.")
    return text


def parse_yaml(path: Path, text: str) -> object:
    """Return the data of a YAML or JSON file. Raises InitError."""
    text = without_tabs(text.expandtabs() if path.suffix == ".json" else text)
    try:
        return bounded_yaml.load(text, loader=_Loader)
    except NO_YAML as error:
        line, fault = locate_error(text, error)
        raise InitError(f"{path}:{line}: expected YAML, found {fault}.") from None
    except RecursionError, ValueError, OverflowError, LookupError:
        raise InitError(f"{path}: invalid YAML: a malformed value, or nesting that is too deep.") from None


def variable_files(directory: Path, name: str) -> list[Path]:
    """Return the files with the variables of a group or host, in the order in which Ansible applies them."""
    for path in (directory / f"{name}{suffix}" for suffix in YAML_SUFFIXES):
        try:
            if is_present(path):
                return _files_below(path) if is_directory(path) else [path]
        except OSError:
            return [path]  # reading it reports the error
    return []


def _files_below(directory: Path) -> list[Path]:
    """Raises OSError."""
    entries = list_directory(directory)
    files = []
    for path in (child for child in entries if not child.name.startswith(".") and not child.name.endswith("~")):
        if is_directory(path) and not path.suffix:
            files += _files_below(path)
        elif os.path.isfile(path) and path.suffix in YAML_SUFFIXES:
            files.append(path)
    return files
