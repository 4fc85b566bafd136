"""Describe a verification: what was found, and what that does and does not prove."""

import textwrap
from collections.abc import Iterable, Iterator
from pathlib import Path

from requorum.audit.integrity.seal import DIRECTORY, JOURNAL, SUMMARY
from requorum.audit.integrity.verify import Finding, Status, Verification
from requorum.audit.journal.file import SEAL
from requorum.common.fetched import FETCHED
from requorum.common.parsing.backup_names import ENCRYPTED
from requorum.common.text import visible

_HEADLINES = {
    Status.INTACT: "Every sealed file is as {directory}/seal.json records it.",
    Status.DAMAGED: "{directory} does not match its records.",
    Status.UNSEALED: "{directory} has no seal. What could be checked is consistent.",
    Status.UNUSABLE: "{directory} could not be checked completely.",
}
_OTHER_SEAL = (
    "No difference was found between {directory} and its seal, but that seal lacks the digest or the signer that you "
    "require. Check the value that you gave. If it is right, this is another run, or the files were sealed again."
)


def describe_finding(finding: Finding) -> str:
    text = f"{finding.kind:9} {finding.path}" + (f": {finding.detail}." if finding.detail else "")
    return visible(text).replace("\n", "⟨U+000A⟩")


def describe_verification(directory: Path, verification: Verification) -> str:
    return "\n".join([*map(describe_finding, verification.findings), describe_rows(rows_of(directory, verification))])


def rows_of(directory: Path, verification: Verification) -> list[tuple[str, str]]:
    """Return the labels and texts that follow the findings. The last one is the result."""
    if verification.findings and verification.findings == verification.unmet:
        return [*_facts(verification), ("MISMATCH", _OTHER_SEAL.format(directory=directory))]
    headline = _HEADLINES[verification.status].format(directory=directory)
    if verification.absent_copies and verification.status is Status.INTACT:
        headline = f"The run's own files are as {directory}/{SEAL} records them. Fetched files were not checked."
    return [*_facts(verification), *_meaning(verification), (verification.status.name, headline)]


def describe_rows(rows: Iterable[tuple[str, str]]) -> str:
    """Return each text after its label, wrapped for a terminal."""
    lines = []
    for label, text in rows:
        prose, *commands = text.split("\n  ") if label == "next" else [text]
        lines += textwrap.wrap(
            visible(prose), 80, initial_indent=f"{label:9} ", subsequent_indent=" " * 10, break_long_words=False,
            break_on_hyphens=False,
        )  # fmt: skip
        lines += [" " * 12 + visible(command) for command in commands]
    return "\n".join(lines)


def _facts(verification: Verification) -> Iterator[tuple[str, str]]:
    journal, seal = verification.journal, verification.seal
    yield from (("error", text) for text in verification.unchecked)
    if run := journal.run:
        outcome = f"{journal.ended.result}, exit {journal.ended.exit}" if journal.ended else "no recorded end"
        yield "run", f"{run.run} of {run.cluster} by {run.operator}: {outcome}"
    yield "journal", f"{journal.records} records form an unbroken chain, ending in {journal.hashes[-1]}"
    if seal:
        files = {name.removesuffix(ENCRYPTED) for name, kind in seal.files.items() if kind != DIRECTORY}
        fetched = sum(name.startswith(f"{FETCHED}/") for name in files)
        yield "files", f"{len(files)} are sealed, {fetched} of them fetched from the cluster"
        yield "digest", verification.digest
        if verification.signer:
            yield "signer", f"{verification.principal or 'not identified'}, key {verification.signer}"
        elif not seal.signer:
            yield "signer", f"None: the seal is unsigned. {journal.ended.unsigned if journal.ended else ''}"
    elif not verification.digest:
        compared = len(journal.files) - len(verification.absent_copies)
        yield "files", f"{compared} backups and attachments were compared with their hashes in the journal"
        if verification.summary_records is not None:
            yield "head", f"{SUMMARY} records the same hash for record {verification.summary_records}"
        elif not verification.findings:
            yield "head", f"There is no {SUMMARY} to compare the end of {JOURNAL} with."
        yield "seal", f"There is no {SEAL}. {_why_unsealed(verification)}"
    if absent := verification.absent_copies:
        yield "note", (
            f"Fetched files were not checked, because they are not here as the run left them ({len(absent)} in all). "
            "They have data and keys, and the run's directory is complete without them."
        )  # fmt: skip
    for name in verification.not_covered:
        yield "note", f"{name} is not covered by the seal and was not checked: it did not exist when the run ended."


def _why_unsealed(verification: Verification) -> str:
    ended = verification.journal.ended
    if ended is None:
        return "The run was killed or is still running, or the seal and the journal's end were removed."
    if ended.signer or ended.unsigned:
        return "This run should have one: it was removed, or the run was killed or out of disk space at its very end."
    return "The journal is that of a version that wrote no seals."


def _meaning(verification: Verification) -> Iterator[tuple[str, str]]:
    if verification.status is Status.UNSEALED:
        yield "proves", "Only that these files agree with each other."
        yield "but not", (
            "That the directory is complete or unchanged. Edited reports, added files, and a journal that was cut or "
            "rewritten together with its reports all go unnoticed."
        )  # fmt: skip
    if verification.status is not Status.INTACT:
        return
    checked = "checked" if verification.absent_copies else "sealed"
    if verification.is_anchored:
        yield "proves", f"No {checked} file has changed since the given digest was recorded."
    if verification.principal:
        yield "proves", f"The key of {verification.principal} signed exactly these files."
        if verification.has_key_expired:
            yield "note", (
                f"That key is no longer valid. It was valid at {verification.journal.last_at[:19]}Z, when the run ended "
                "according to its own journal."
            )  # fmt: skip
        if not verification.is_anchored:
            yield (
                "but not",
                "When it was signed. The holder of that key can seal other files later. --digest rules that out.",
            )
    elif verification.is_anchored:
        how = "Give --allowed-signers to check whose key it is." if verification.signer else "The seal is unsigned."
        yield "but not", f"Who wrote the files. {how}"
    elif verification.signer:
        yield "proves", "The key above signed exactly these files."
        yield "but not", (
            "Whose key that is. Anyone who can write here can rewrite the files and sign them with a key of their own. "
            "To rule that out, give --allowed-signers or --digest."
        )  # fmt: skip
    else:
        yield "proves", "No file was damaged, or edited without rewriting the seal."
        yield "but not", (
            "Who wrote the files, or that they are the originals. Anyone who can write here can replace them together "
            "with an unsigned seal. To rule that out, give --digest with the digest that the run printed."
        )  # fmt: skip
