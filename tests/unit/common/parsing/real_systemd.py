"""The parsers of the systemd that is installed on this machine, as the reference for Requorum's."""

import ctypes
import os
import re
import subprocess
from collections.abc import Sequence
from functools import cache
from itertools import count, takewhile
from pathlib import Path
from typing import Any

import pytest

from tests import needs


@cache
def _library_path() -> Path:
    found = [
        path
        for pattern in ("lib*/systemd", "lib/*/systemd")
        for path in Path("/usr").glob(f"{pattern}/libsystemd-shared-*")
    ]
    if not found:
        needs.skip_outside_ci("needs the package systemd, but not a running systemd")
    return found[0]


@cache
def _library() -> ctypes.CDLL:
    return ctypes.CDLL(str(_library_path()))


def version() -> int:
    """Return systemd's version."""
    return int(re.findall(r"\d+", _library_path().name)[0])


def _strings(pointer: Any) -> list[str]:
    return (
        [os.fsdecode(one) for one in takewhile(lambda one: one is not None, (pointer[at] for at in count()))]
        if pointer
        else []
    )


def load_env_file(path: Path) -> dict[str, str]:
    """Return the variables that `EnvironmentFile=` gives a service."""
    found = ctypes.POINTER(ctypes.c_char_p)()
    assert _library().load_env_file_pairs(None, bytes(path), ctypes.byref(found)) >= 0
    pairs = _strings(found)
    is_valid = _library().env_name_is_valid
    is_valid.restype = ctypes.c_bool
    return {name: value for name, value in zip(pairs[::2], pairs[1::2], strict=True) if is_valid(name.encode())}


def expand_variables(argument: str, variables: dict[str, str]) -> list[str]:
    """Return the arguments that one word of a command becomes."""
    replace, found = _library().replace_env_argv, ctypes.POINTER(ctypes.c_char_p)()
    arguments = (_array([argument]), _array([f"{name}={value}" for name, value in variables.items()]))
    if version() < 254:
        replace.restype = type(found)
        return _strings(replace(*arguments))
    assert replace(*arguments, ctypes.byref(found), None, None) >= 0
    return _strings(found)


def _array(strings: Sequence[str]) -> Any:
    return (ctypes.c_char_p * (len(strings) + 1))(*(one.encode() for one in strings), None)


def load_units(directory: Path, texts: Sequence[str]) -> list[tuple[dict[str, str], list[list[str]]]]:
    """Return the variables and the command lines of each service. No value may contain a line break."""
    needs.require_program("systemd-analyze")
    if os.geteuid() != 0 and not Path("/run/systemd").is_dir():
        pytest.skip("needs root on a machine that does not run systemd: systemd-analyze creates /run/systemd")
    paths = [directory / f"sample{index}.service" for index in range(len(texts))]
    for path, text in zip(paths, texts, strict=True):
        path.write_bytes(text.encode())
    environment = {"PATH": "/usr/bin:/bin", "SYSTEMD_UNIT_PATH": str(directory), "SYSTEMD_LOG_LEVEL": "debug"}
    command = ["systemd-analyze", "verify", "--man=no", *map(str, paths)]
    done = subprocess.run(command, env=environment, capture_output=True, timeout=120, check=False)
    parts = re.split(r"\t-> Unit sample(\d+)\.service:\n", done.stdout.decode("utf-8", "surrogateescape"))
    dumps = dict(zip(map(int, parts[1::2]), parts[2::2], strict=True))
    assert len(dumps) == len(texts), done.stderr[-2000:]
    return [
        (
            dict(re.findall(r"\n\t\tEnvironment: (\w+)=([^\n]*)", dumps[index])),
            [_unquote(line) for line in re.findall(r"\tCommand Line: ([^\n]*)", dumps[index])],
        )
        for index in range(len(texts))
    ]


def _unquote(line: str) -> list[str]:
    """Split a command line of the dump, in which a word is either bare or in double quotes."""
    words = re.findall(r""""(?:\\.|[^"\\])*"|[^ ]+""", line)
    return [
        re.sub(r"\\(.)", lambda found: found[1].replace("t", "\t"), word[1:-1]) if word[0] == '"' else word
        for word in words
    ]
