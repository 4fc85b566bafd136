"""Run directories with a real backup, reports and seal, and throwaway SSH keys."""

import hashlib
import json
import subprocess
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path

from requorum.audit.integrity.seal import seal_of, write_seal
from requorum.audit.integrity.sign import Signer, choose_signer
from requorum.audit.journal.records import BackupVerified, Ended
from requorum.audit.report.render import write_all
from tests import needs
from tests.unit.audit.journals import JournalWriter, Timed, recovery

BACKUP = "backup/snap.db"


def make_key(path: Path, passphrase: str = "", kind: str = "ed25519") -> Path:
    path.parent.mkdir(parents=True, exist_ok=True)
    needs.require_program("ssh-keygen")
    subprocess.run(["ssh-keygen", "-q", "-t", kind, "-N", passphrase, "-f", path], check=True)
    return path


def signer_of(key: Path) -> Signer:
    return choose_signer(str(key), key.parent)


def allow(key: Path, options: str = "") -> Path:
    """Write an allowed signers file that lists the key as ops@example.com."""
    path = key.with_name(f"{key.name}.allowed")
    path.write_text(f"ops@example.com {options} {Path(f'{key}.pub').read_text()}")
    return path


def write_run(directory: Path, run: Callable[[], Iterator[Timed]] = recovery, **ending: str) -> Path:
    """Write a journal and the backups that it records. `ending` replaces fields of the last record."""

    def records() -> Iterator[Timed]:
        for delay, record in run():
            if isinstance(record, BackupVerified):
                (directory / "backup").mkdir(exist_ok=True)
                (directory / BACKUP).write_bytes(b"a snapshot")
                record = replace(record, copy=BACKUP, sha256=hashlib.sha256(b"a snapshot").hexdigest())
            yield delay, replace(record, **ending) if isinstance(record, Ended) else record

    JournalWriter(directory).write(records())
    return directory


def write_sealed(directory: Path, signer: Signer | None = None) -> str:
    """Write a complete, sealed recovery and return its digest."""
    fingerprint = signer.fingerprint if signer else ""
    write_all(write_run(directory, signer=fingerprint, unsigned="" if signer else "No key."))
    return write_seal(directory, seal_of(directory, fingerprint), signer)


def rechain(journal: Path, edit: Callable[[int, str], str]) -> None:
    """Edit the JSON text of each record, given with its number, and give the result a valid hash chain."""
    previous, lines = "0" * 64, []
    for number, line in enumerate(journal.read_text().splitlines(), start=1):
        fields = {key: value for key, value in json.loads(line).items() if key not in ("previous", "hash")}
        body = edit(number, json.dumps(fields, separators=(",", ":")))
        digest = hashlib.sha256(f"{previous}\n{body}".encode()).hexdigest()
        lines.append(f'{body[:-1]},"previous":"{previous}","hash":"{digest}"}}\n')
        previous = digest
    journal.write_text("".join(lines))


def contents(directory: Path) -> dict[str, bytes]:
    return {str(p.relative_to(directory)): p.read_bytes() for p in sorted(directory.rglob("*")) if p.is_file()}
