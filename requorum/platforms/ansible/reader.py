"""Read the Ansible inventory, and Requorum's record of its edits, on the control node."""

from __future__ import annotations

import hashlib
import os
import stat
from dataclasses import replace
from pathlib import Path

from requorum.platforms.ansible.facts import RECORD_NAME, AnsibleFile, Original, parse_record
from requorum.platforms.ansible.groups import MalformedError, NotEditableError
from requorum.platforms.ansible.inventory import VAULT, Inventory

MAX_BYTES = 4 << 20


def read(path: Path, runs: Path) -> AnsibleFile:
    """Read the inventory at `path` and its record in the directory `runs`. Errors are returned in the result."""
    try:
        kept, original = _read_original(path, runs)
    except ValueError as error:
        advice = "Inspect that file. If it is no longer needed, move it away."
        return AnsibleFile(path, error=str(error), advice=advice)
    return replace(_inspect(path), record=kept, original=original)


def _inspect(path: Path) -> AnsibleFile:
    remedy = "Correct the file, or remove the field `ansible_inventory`. Then rerun."
    try:
        found = path.stat()
        if not stat.S_ISREG(found.st_mode) or found.st_size > MAX_BYTES:
            return AnsibleFile(path, error=f"{path} is not a regular file, or is too large", advice=remedy)
        data = path.read_bytes()
    except OSError as error:
        return AnsibleFile(path, error=f"{path} cannot be read: {error.strerror or error}", advice=remedy)
    text = data.decode("utf-8", "surrogateescape")
    if text.startswith(VAULT):
        return AnsibleFile(path, manual_reason="it is encrypted (ansible-vault)")
    if found.st_mode & 0o111 or data.startswith(b"#!"):
        return AnsibleFile(path, manual_reason="it is executable, so Ansible runs it as a dynamic inventory")
    try:
        Inventory(path, text)
    except MalformedError as error:
        return AnsibleFile(path, error=f"{path}:{error.line}: {error}", advice=remedy)
    except NotEditableError as error:
        return AnsibleFile(path, manual_reason=str(error))
    mode, owner = f"{stat.S_IMODE(found.st_mode):o}", f"{found.st_uid}:{found.st_gid}"
    wrong = _write_obstacle(path, found)
    advice = "Run as a user who can write the file, or remove the field `ansible_inventory` and edit it manually later."
    return AnsibleFile(path, text, mode, owner, wrong, advice if wrong else "")


def _read_original(path: Path, runs: Path) -> tuple[Original | None, str]:
    try:
        kept = parse_record((runs / RECORD_NAME).read_text(encoding="utf-8"))
    except FileNotFoundError:
        return None, ""
    except ValueError as error:
        raise ValueError(f"{runs / RECORD_NAME}: {error}") from None
    if kept.path != str(path):
        return None, ""
    copy = runs / kept.copy
    try:
        data = copy.read_bytes()
    except OSError as error:
        raise ValueError(f"the saved original cannot be read: {copy}: {error.strerror or error}") from None
    if hashlib.sha256(data).hexdigest() != kept.sha256:
        raise ValueError(f"the saved original has changed: the SHA-256 of {copy} is not {kept.sha256}")
    return kept, data.decode("utf-8", "surrogateescape")


def _write_obstacle(path: Path, found: os.stat_result) -> str:
    """Return why the file cannot be replaced with its owner preserved; empty if it can."""
    directory = path.resolve().parent
    if not os.access(directory, os.W_OK | os.X_OK):
        return f"{directory} is not writable"
    groups = {os.getegid(), *os.getgroups()}
    if os.geteuid() != 0 and (found.st_uid != os.geteuid() or found.st_gid not in groups):
        return f"{path} belongs to {found.st_uid}:{found.st_gid}, and user {os.geteuid()} cannot preserve that owner"
    return ""
