"""Operations on the operator's Ansible inventory on the control node: back it up, and edit its etcd group."""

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


def back_up(host: str, file: AnsibleFile, copy: Path) -> list[Change]:
    """Back up the inventory as this run found it, with its owner and mode."""
    return [CopyLocalFile(host, str(file.path), str(copy), file.sha256)]


def save_original(host: str, file: AnsibleFile, copy: Path) -> list[Change]:
    """Save an original that does not exist as a file: the present content plus the hosts that were already removed."""
    return [WriteLocalCopy(host, str(copy), file.original, mode="0600")]


def remove_hosts(host: str, file: AnsibleFile, text: str, record_path: Path, record: Original) -> list[Change]:
    """Record which hosts are removed, then edit the file. In this order, an interrupted run can resume."""
    if text == file.text:
        return []
    update = WriteFile(host, str(record_path), record.text(), mode="0600", is_generated=True)
    return [update, EditLocalFile(host, str(file.path), text, before=file.text)]


def restore_hosts(host: str, file: AnsibleFile, text: str, record_path: Path, record: Original) -> list[Change]:
    """Edit the file, then update the record. The record is deleted once every host is back in the group."""
    edit: list[Change] = [] if text == file.text else [EditLocalFile(host, str(file.path), text, before=file.text)]
    if file.record is None:
        return edit
    update = (
        WriteFile(host, str(record_path), record.text(), mode="0600", is_generated=True)
        if record.out
        else RemoveFile(host, str(record_path))
    )
    return [*edit, update]


def roll_back(host: str, file: AnsibleFile, text: str, record_path: Path, record: Original) -> list[Change]:
    """Like `restore_hosts`. If no edit is needed, also remove the temporary file that an interrupted edit may have left."""
    unfinished: list[Change] = [RemoveUnfinishedLocalFile(host, str(file.path))] if text == file.text else []
    return [*unfinished, *restore_hosts(host, file, text, record_path, record)]
