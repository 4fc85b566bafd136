"""Compare a run directory with its seal, or without one, with what its journal and reports record. Writes nothing."""

import json
import os
import re
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from enum import IntEnum
from pathlib import Path

from requorum.audit.integrity import seal as seals
from requorum.audit.integrity.seal import ALLURE, DIRECTORY, JOURNAL, REPORT, SIGNATURE, SUMMARY, Seal
from requorum.audit.integrity.sign import SigningError, allowed_principal, signed_by
from requorum.audit.journal.file import SEAL, START, Journal, VerificationError
from requorum.audit.journal.records import (
    ATTACHMENTS,
    INVENTORY_COPY,
    Attached,
    BackupVerified,
    Ended,
    KeysDiscarded,
    Run,
)
from requorum.common.fetched import FETCHED, find_directories, list_copies
from requorum.common.parsing.backup_names import ENCRYPTED, MANIFEST, SNAPSHOT
from requorum.common.times import parse_time

_READ_LIMIT = 256 << 20
_HASH = re.compile(rb"\b[0-9a-f]{64}\b")


class Status(IntEnum):
    """The result of a verification, and the exit code of `requorum verify`."""

    INTACT = 0
    DAMAGED = 1
    UNSEALED = 3
    UNUSABLE = 4


class NotARunError(Exception):
    """The path is not a readable run directory. The text is ready to print."""


@dataclass(frozen=True, slots=True)
class Finding:
    """One difference. `kind` is changed, removed, added or mismatch."""

    kind: str
    path: str
    detail: str = ""


@dataclass(slots=True)
class JournalFacts:
    """What verification needs from the valid part of a journal."""

    hashes: list[str] = field(default_factory=lambda: [START])
    """The head after each number of records."""
    run: Run | None = None
    ended: Ended | None = None
    last_at: str = ""
    """The time of the last record. The seal is signed right after it."""
    files: dict[str, str] = field(default_factory=dict)
    """The hashes of the backups and attachments."""
    fault: VerificationError | None = None

    @property
    def records(self) -> int:
        return len(self.hashes) - 1


@dataclass(slots=True)
class Verification:
    journal: JournalFacts = field(default_factory=JournalFacts)
    seal: Seal | None = None
    digest: str = ""
    """The digest of seal.json, valid or not; empty if there is no such file."""
    is_anchored: bool = False
    """The digest equals the one that the caller gave."""
    signer: str = ""
    """The fingerprint of the key, if the signature is valid."""
    principal: str = ""
    """The signer's name in the allowed signers."""
    has_key_expired: bool = False
    """The allowed signers accept the key for the time of the run, but no longer."""
    findings: list[Finding] = field(default_factory=list)
    unmet: list[Finding] = field(default_factory=list)
    """Those findings that only say that the seal lacks the digest or the signer that the caller requires."""
    unchecked: list[str] = field(default_factory=list)
    """What should have been checked and could not be, as sentences."""
    not_covered: list[str] = field(default_factory=list)
    """Reports that were rendered after sealing."""
    absent_copies: list[str] = field(default_factory=list)
    """The fetched copies that are not here. They are secret, so a run's directory is complete without them."""
    summary_records: int | None = None
    """Without a seal: the number of records at which the head in summary.json matches the journal."""

    @property
    def status(self) -> Status:
        """The overall result. Damage takes precedence."""
        if self.findings:
            return Status.DAMAGED
        return Status.UNUSABLE if self.unchecked else Status.INTACT if self.seal else Status.UNSEALED

    def add(self, kind: str, path: str, detail: str = "") -> None:
        self.findings.append(Finding(kind, path, detail))

    def add_unmet(self, path: str, detail: str) -> None:
        self.add("mismatch", path, detail)
        self.unmet.append(self.findings[-1])


def verify(directory: Path, *, digest: str = "", allowed_signers: Path | None = None) -> Verification:
    """Check a run directory. Raises NotARunError.

    Args:
        digest: the digest that the run printed.
        allowed_signers: a file in the format of `ssh-keygen -Y verify`. With it, an unsigned seal is a finding.
    """
    if is_backup(directory):
        raise NotARunError(f"{directory} is a backup, so it has no report. To check it, use `requorum verify`.")
    verification = Verification()
    try:
        is_run = not {JOURNAL, SEAL, SUMMARY}.isdisjoint(os.listdir(directory))
        names = set(seals.walk(directory)) if is_run else set()
        if not names:
            raise NotARunError(_not_a_run(directory, f"it contains no {JOURNAL}"))
        if _is_regular(directory / JOURNAL):
            verification.journal = _read_journal(directory / JOURNAL)
        if fault := verification.journal.fault:
            verification.add("mismatch", JOURNAL, f"fails verification at line {fault.line}: {fault.reason}")
        if SEAL in names:
            _check_sealed(directory, names, verification, allowed_signers)
        else:
            _check_unsealed(directory, names, verification)
    except OSError as error:
        raise NotARunError(_not_a_run(error.filename or directory, error.strerror or str(error))) from error
    verification.is_anchored = bool(digest) and digest == verification.digest
    if digest and not verification.is_anchored:
        if SEAL in names:
            verification.add_unmet(SEAL, f"its digest is not the given one, {digest}")
        else:
            verification.add("removed", SEAL, "a digest was given, so there was a seal")
    return verification


def is_backup(directory: Path) -> bool:
    """Return whether `requorum backup` wrote a directory, even if a file is missing. It has a journal, as a run has."""
    try:
        names = set(os.listdir(directory))
    except OSError:
        return False
    is_run = not names.isdisjoint((SEAL, SUMMARY, REPORT, INVENTORY_COPY))
    names = {name.removesuffix(ENCRYPTED) for name in names}
    return not is_run and (MANIFEST in names or {SNAPSHOT, JOURNAL} <= names)


def _not_a_run(path: object, why: str) -> str:
    return f"Cannot read {path}: {why}.\nGive a run directory, reports/<cluster>/<run>, that contains a readable {JOURNAL}."


def _is_regular(path: Path) -> bool:
    return path.is_file() and not path.is_symlink()


def _read(path: Path) -> bytes:
    """Return the contents of a regular file, or nothing for any other path: reading a named pipe would block."""
    if not _is_regular(path):
        return b""
    with path.open("rb") as file:
        return file.read(min(path.stat().st_size, _READ_LIMIT))


def _read_journal(path: Path) -> JournalFacts:
    facts = JournalFacts()
    try:
        for entry in Journal(path).entries(strict=True):
            facts.hashes.append(entry.hash)
            facts.last_at = entry.at
            match record := entry.record:
                case Run():
                    facts.run = facts.run or record
                case Ended():
                    facts.ended = record
                case BackupVerified() if record.copy:
                    facts.files[record.copy] = record.sha256
                case KeysDiscarded() if record.file:
                    facts.files[record.file] = record.sha256
                case Attached():
                    facts.files[f"{ATTACHMENTS}/{record.file}"] = record.sha256
    except VerificationError as error:
        facts.fault = error
    return facts


def _check_sealed(directory: Path, names: set[str], verification: Verification, allowed_signers: Path | None) -> None:
    data = _read(directory / SEAL)
    verification.digest = seals.digest_of(data)
    try:
        seal = verification.seal = seals.parse_seal(data)
    except ValueError as error:
        verification.add("changed", SEAL, str(error))
        _compare(directory, names, verification.journal.files, verification)
        return
    _compare(directory, names, seal.files, verification)
    verification.not_covered = [name for name in seal.not_covered if name in names]
    for name in sorted(names - seal.files.keys() - {SEAL, SIGNATURE}):
        if name.partition("/")[0] not in verification.not_covered:
            verification.add("added", name)
    for name in verification.not_covered:
        if (directory / name).is_symlink() or not (Path.is_dir if name == ALLURE else Path.is_file)(directory / name):
            verification.add("added", name, "it is not a rendered report")
    _check_against_journal(seal, verification)
    try:
        _check_signature(directory, data, seal, verification, allowed_signers)
    except SigningError as error:
        verification.unchecked.append(f"The signature was not checked. {error}")


def _compare(directory: Path, names: set[str], expected: Mapping[str, str], verification: Verification) -> None:
    """Compare files with their hashes. Only listed files are opened, so no recorded path can lead anywhere else."""
    paths = {name: directory / name for name in names}
    # A stored run can have its copies in its own directory. They may be left out, but only as a whole.
    has_own_copies = FETCHED in names
    if not has_own_copies:
        try:
            paths |= list_copies(find_directories(directory))
        except OSError as error:
            verification.unchecked.append(f"The fetched copies cannot be read: {error.filename}: {error.strerror}.")
            expected = {name: digest for name, digest in expected.items() if not name.startswith(f"{FETCHED}/")}
    for name, recorded in sorted(expected.items()):
        if name not in paths:
            if recorded == DIRECTORY:  # Its files are listed, and many ways of copying drop empty directories.
                continue
            if name + ENCRYPTED in expected:  # The encrypted file has replaced it.
                continue
            if name.startswith(f"{FETCHED}/") and not has_own_copies:
                verification.absent_copies.append(name)
            else:
                verification.add("removed", name)
            continue
        try:
            actual = seals.describe(paths[name])
        except OSError as error:
            verification.unchecked.append(f"{name} cannot be read: {error.strerror or error}.")
            continue
        if actual != recorded:
            verification.add("changed", name, "" if re.fullmatch("[0-9a-f]{64}", actual) else f"it is now a {actual}")


def _check_against_journal(seal: Seal, verification: Verification) -> None:
    journal = verification.journal
    if JOURNAL not in seal.files:
        verification.add("mismatch", SEAL, f"it does not list {JOURNAL}")
    if seal.journal_records != journal.records:
        verification.add(
            "mismatch", JOURNAL, f"it has {journal.records} valid records; {SEAL} records {seal.journal_records}"
        )
    elif seal.journal_head != journal.hashes[-1]:
        verification.add("mismatch", JOURNAL, f"the hash of its last record is not the one in {SEAL}")
    if journal.run and (seal.cluster, seal.run) != (journal.run.cluster, journal.run.run):
        verification.add("mismatch", SEAL, f"it is the seal of run {seal.run} of {seal.cluster}, unlike the journal")
    if journal.ended and journal.ended.signer != seal.signer:
        signers = (journal.ended.signer or "no key", seal.signer or "no key")
        verification.add("mismatch", SEAL, "the journal says that it is signed by {}, but it names {}".format(*signers))
    for name, recorded in journal.files.items():
        if seal.files.get(name) != recorded:
            verification.add("mismatch", name, f"the journal and {SEAL} do not record the same hash for it")


def _check_signature(
    directory: Path, data: bytes, seal: Seal, verification: Verification, allowed: Path | None
) -> None:
    is_present = os.path.lexists(directory / SIGNATURE)
    if not seal.signer:
        if is_present:
            verification.add("added", SIGNATURE, "the seal was not signed")
        if allowed:
            verification.add_unmet(SEAL, "it is unsigned, but --allowed-signers requires a signature")
        return
    if not is_present:
        verification.add("removed", SIGNATURE, f"the seal was signed by {seal.signer}")
        return
    signature = _read(directory / SIGNATURE)
    signer = signed_by(data, signature)
    if not signer:
        verification.add("mismatch", SIGNATURE, f"it is not a valid signature of {SEAL}; one of the two was changed")
    elif signer != seal.signer:
        verification.add("changed", SIGNATURE, f"it was made by {signer}, but the seal was signed by {seal.signer}")
    else:
        verification.signer = signer
        if allowed:
            verification.principal = allowed_principal(data, signature, allowed)
            if not verification.principal and verification.journal.last_at:
                with suppress(ValueError, OverflowError):  # a time that has no local equivalent
                    verification.principal = allowed_principal(
                        data, signature, allowed, parse_time(verification.journal.last_at)
                    )
                verification.has_key_expired = bool(verification.principal)
            if not verification.principal:
                verification.add_unmet(SIGNATURE, f"{allowed} does not allow the key {signer} to sign seals")


def _check_unsealed(directory: Path, names: set[str], verification: Verification) -> None:
    journal = verification.journal
    if not _is_regular(directory / JOURNAL):
        verification.add(
            *(("changed", JOURNAL, "it is not a regular file") if JOURNAL in names else ("removed", JOURNAL))
        )
    elif journal.records and not journal.run:
        verification.add("mismatch", JOURNAL, "it has no record of the start of a run")
    if SIGNATURE in names:
        verification.add("removed", SEAL, "its signature is still there")
    _compare(directory, names, journal.files, verification)
    if SUMMARY in names:
        _check_summary(_read(directory / SUMMARY), verification)
    # Every report shows the head that it was rendered from.
    heads = journal.hashes if verification.summary_records is None else [journal.hashes[verification.summary_records]]
    for name in (REPORT, f"{ALLURE}/environment.properties"):
        if name in names and {text.decode() for text in _HASH.findall(_read(directory / name))}.isdisjoint(heads):
            verification.add(
                "mismatch", name, "it was not rendered from this journal, or the journal was cut or rewritten"
            )


def _check_summary(data: bytes, verification: Verification) -> None:
    journal = verification.journal
    try:
        summary = json.loads(data)
        records, head, code, outcome = (summary[key] for key in ("journal_records", "journal_head", "exit", "class"))
        if type(records) is not int or records < 0:
            raise ValueError
    except ValueError, KeyError, TypeError, RecursionError:
        verification.add("changed", SUMMARY, "it is not a valid summary")
        return
    if records > journal.records or (code is not None and records != journal.records):
        verification.add("mismatch", JOURNAL, f"it has {journal.records} valid records; {SUMMARY} records {records}")
    elif head != journal.hashes[records]:
        verification.add("mismatch", JOURNAL, f"the hash of record {records} is not the one in {SUMMARY}")
    else:
        verification.summary_records = records
        recorded = (journal.ended.exit, journal.ended.result) if journal.ended else (None, "interrupted")
        if records == journal.records and not journal.fault and (code, outcome) != recorded:
            verification.add("mismatch", SUMMARY, "its outcome is not the one in the journal")
