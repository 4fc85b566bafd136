"""Operations on the operator's Ansible inventory, on the machine that runs this: its original is kept, its group edited."""

from __future__ import annotations

from pathlib import Path

from requorum.changes import (
    Change,
    CopyLocalFile,
    EditLocalFile,
    RemoveFile,
    RemoveUnfinishedLocalFile,
    WriteFile,
    WriteLocalCopy,
)
from requorum.platforms.ansible.facts import AnsibleFile
from requorum.platforms.ansible.original import Original


def back_up(machine: str, file: AnsibleFile, copy: Path) -> list[Change]:
    """Keep the inventory as this run found it, with owner and mode."""
    return [CopyLocalFile(machine, str(file.path), str(copy), file.sha256)]


def save_original(machine: str, file: AnsibleFile, copy: Path) -> list[Change]:
    """Keep an original that nobody has as a file: what was found, with those in it who are out already."""
    return [WriteLocalCopy(machine, str(copy), file.original, mode="0600")]


def remove_hosts(machine: str, file: AnsibleFile, text: str, note: Path, kept: Original) -> list[Change]:
    """First the note of who is taken out, then the edit: a run that is cut off in between is carried on."""
    if text == file.text:
        return []
    noted = WriteFile(machine, str(note), kept.text(), mode="0600")
    return [noted, EditLocalFile(machine, str(file.path), text, before=file.text)]


def restore_hosts(machine: str, file: AnsibleFile, text: str, note: Path, kept: Original) -> list[Change]:
    """First the edit, then the note, which goes when nobody is out any more."""
    edit: list[Change] = [] if text == file.text else [EditLocalFile(machine, str(file.path), text, before=file.text)]
    if file.kept is None:
        return edit
    noted = WriteFile(machine, str(note), kept.text(), mode="0600") if kept.out else RemoveFile(machine, str(note))
    return [*edit, noted]


def roll_back(machine: str, file: AnsibleFile, text: str, note: Path, kept: Original) -> list[Change]:
    """`put_back` for an abort: an edit may have been cut off, and where none is to be made, none clears up after it."""
    unfinished: list[Change] = [RemoveUnfinishedLocalFile(machine, str(file.path))] if text == file.text else []
    return [*unfinished, *restore_hosts(machine, file, text, note, kept)]
