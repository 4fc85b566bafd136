"""Search for planted secrets in every encoding in which they could be recorded."""

import base64
from collections.abc import Iterable
from pathlib import Path


def forms(value: str) -> list[bytes]:
    """Return a value as it is, in hex, and in base64 at each of the three alignments."""
    plain = value.encode()
    encoded = [base64.b64encode(bytes(before) + plain)[(0, 2, 3)[before] : -4] for before in range(3)]
    return [plain, plain.hex().encode(), plain.hex().upper().encode(), *encoded]


def leaks(content: str | bytes, values: Iterable[str]) -> list[str]:
    """Return the surroundings of the first occurrence of each form of each value."""
    data = content.encode("utf-8", "surrogateescape") if isinstance(content, str) else content
    places = ((value, data.find(form)) for value in values for form in forms(value))
    return [f"{value}: {data[max(0, at - 120) : at + 60]!r}" for value, at in places if at >= 0]


def leaks_in_folder(folder: Path, values: Iterable[str]) -> list[str]:
    """Return the leaks in every file of a run's directory."""
    files = [path for path in folder.rglob("*") if path.is_file()]
    assert files, f"{folder} is empty"
    return [f"{path.name}: {leak}" for path in files for leak in leaks(path.read_bytes(), values)]
