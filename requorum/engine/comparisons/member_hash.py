"""Hash a running member's data on its host. Changes nothing."""

from __future__ import annotations

import json
from collections.abc import Sequence

from requorum import progress
from requorum.diagnosis.preflight.capacity import database_bytes
from requorum.engine.survey.surveyor import UnexpectedOutputError, unexpected_answer
from requorum.facts import key_pages
from requorum.facts.api import Hash, checksum_command, hash_command, parse_hash
from requorum.facts.host import HostFacts
from requorum.facts.shell import CTL, PROBE
from requorum.remote import Remote, RemoteError, harmless
from requorum.remote.result import Result
from requorum.remote.watch import watch_read

COMPACTED = "revision has been compacted"


def page_bounds(remote: Remote, facts: HostFacts) -> list[bytes]:
    """Return the keys at which the pages of a member's data begin. Raises RemoteError."""
    size = database_bytes(facts)
    if 0 < size <= key_pages.SMALLEST_PAGE:
        return []
    script = watch_read("Sample the keys", size, key_pages.sample_command(f"{facts.conf.snap_dir}/db"))
    result = remote.run(script, seconds=60)  # not recorded: the output consists of keys
    try:
        return key_pages.parse_bounds(_output(result))
    except ValueError as error:
        advice = "Check that the database can be read (dmesg), and that grep supports -P. Then rerun."
        raise UnexpectedOutputError(facts.name, expected="a sample of keys", found=str(error), advice=advice) from None


def require_revision(remote: Remote, revision: int) -> None:
    """Raise UnexpectedOutputError if the member has compacted a revision, or has not reached it."""
    result = remote.run(harmless(f"{CTL}ctl get {PROBE} --keys-only --rev={revision}"), seconds=30)
    if result.exit != 0:
        raise unexpected_answer(remote, f"the keys at revision {revision}", result.stderr)


def count_keys(remote: Remote, facts: HostFacts, revision: int) -> int | None:
    """Return the number of keys at a revision, which etcd takes from its index; None if it does not answer."""
    seconds = int(progress.seconds_for(database_bytes(facts), base=20))
    command = f"{CTL}PATIENCE={seconds}s ctl get '' --prefix --keys-only --limit=1 --rev={revision} -w json"
    try:  # not recorded: the output has a key
        return int(json.loads(remote.run(command, seconds=seconds + 10).stdout).get("count", 0))
    except (RemoteError, ValueError, AttributeError):
        return None


def hash_store(remote: Remote, facts: HostFacts, revision: int, *, size: int = 0, or_current: bool = True) -> Hash:
    """Return etcd's own hash up to a revision. Raises RemoteError.

    `size` is that of the database, for a member that has joined since `facts` were read. `or_current` is that of
    `hash_command`.
    """
    seconds = int(progress.seconds_for(size or database_bytes(facts), base=60))
    command = harmless(hash_command(revision, seconds=seconds, or_current=or_current))
    with progress.task("Hash the data", facts.name):
        return _parse(facts, remote.run(command, seconds=2 * seconds + 30))


def hash_keys(remote: Remote, facts: HostFacts, revision: int, bounds: Sequence[bytes], *, size: int = 0) -> Hash:
    """Return a checksum of the keys at a revision. It is comparable only for the same bounds. Raises RemoteError.

    `size` is that of `hash_store`.
    """
    in_json = (size or database_bytes(facts)) * 4 // 3
    command = harmless(watch_read("Hash the keys", in_json, checksum_command(revision)))
    return _parse(facts, remote.run(command, seconds=120, stdin=key_pages.encode_bounds(bounds)))


def _parse(facts: HostFacts, result: Result) -> Hash:
    try:
        return parse_hash(_output(result))
    except ValueError as error:
        advice = f"Check etcd's service log on {facts.name}:\n{facts.advisor.log_command(facts)}"
        raise UnexpectedOutputError(facts.name, expected="a hash", found=str(error), advice=advice) from None


def _output(result: Result) -> str:
    if result.exit != 0:
        raise ValueError(result.stderr.strip() or f"exit {result.exit}")
    return result.stdout
