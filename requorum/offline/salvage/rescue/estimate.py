"""Estimate the revision while a rescue applies the WAL. Entries do not record the revisions that they made.

Invariant: the true revision lies within `max_error` of the estimate, and `likely_error` is at most `max_error`.
Each entry that may or may not have made a revision adds one to `max_error`, and only a known revision resets it. So two
versions that were written since then with the same `max_error` have no guess between them, and are wrong by the same amount.

Only `Estimate` changes these numbers, both its own and the copies in the versions that it has stamped.
"""

from requorum.offline.salvage.rescue.keys import Version
from requorum.offline.salvage.rescue.records import FIRST_REVISION

_RECENT = 1000
"""How many of the last writes a comparison can give their revisions."""


class Estimate:
    """The revision after the last entry that was applied, and how far it can be trusted."""

    def __init__(self) -> None:
        self.revision = 0
        self.max_error = 0
        """By how much `revision` may be wrong; 0 if it is known."""
        self._likely_error = 0
        """The part of `max_error` that is due to guesses without any record to go by. The other guesses are usually right."""
        self._corrections = 0
        """The sum of all that `correct` has added to `revision`."""
        self._estimated: list[Version] = []
        """The versions that were written since the revision was last known."""

    @property
    def lowest(self) -> int:
        return self.revision - self.max_error

    @property
    def highest(self) -> int:
        return self.revision + self.max_error

    def start(self, revision: int, max_error: int) -> None:
        """Begin again at a revision. The versions that were written before can no longer be corrected."""
        self.revision = revision
        self.max_error = max_error
        self._likely_error = max_error
        self._estimated = []

    def advance(self, makes_revision: bool, *, is_sure: bool, is_blind: bool) -> None:
        """Count an entry. `is_blind` says that no record supports the guess of whether it made a revision."""
        if makes_revision:
            self.revision += 1
        if not is_sure:
            self.max_error += 1
            if is_blind:
                self._likely_error += 1

    def stamp(self, version: Version) -> None:
        """Give a new version the present revision, and keep it for later corrections if that is a guess."""
        version.revision = self.revision
        version.corrections = self._corrections
        version.max_error = self.max_error
        version.likely_error = self._likely_error
        if self.max_error:
            self._estimated.append(version)

    def replace_with(self, known: int) -> None:
        """Continue from a known revision, and pass on what it shows to the versions that were written before it."""
        error = known - self.revision
        for version in self._estimated:
            # If the estimate was wrong, any of the guesses may be the cause.
            version.likely_error = version.max_error if error else 0
            missed = self._corrections - version.corrections
            if not error and not missed and version.max_error == 1:
                version.max_error = 0  # The only guess before it is taken as confirmed.
                continue
            if version.max_error != self.max_error:
                continue  # There was a guess after it, so its share of the error is unknown.
            if abs(error) > self.max_error:
                continue  # The guesses cannot explain this error, so it may have arisen after this version.
            version.revision = max(FIRST_REVISION, version.revision + missed + error)
            version.max_error = 0
            if version.version == 1:  # This write created the key.
                version.created = version.revision
        self.start(known, 0)

    def correct(self, version: Version, seen: int) -> None:
        """Move the estimate so that a recent version has the revision at which a client saw it. Others are ignored.

        The comparison may have failed, so this is a better guess but no proof: `max_error` stays as it is.
        """
        if not version.likely_error:
            return
        recent = self._estimated[-_RECENT:]
        if not any(other is version for other in recent):
            return
        shift = seen - self._corrected_revision(version)
        self.revision = max(1, self.revision + shift)
        self._corrections += shift
        self._likely_error = max(0, self._likely_error - version.likely_error)
        for other in recent:
            if other.max_error != version.max_error:
                continue  # There is a guess between the two, so they may be wrong by different amounts.
            other.revision = seen if other is version else max(FIRST_REVISION, self._corrected_revision(other))
            other.corrections = self._corrections
            other.likely_error = 0

    def _corrected_revision(self, version: Version) -> int:
        """Return the revision of a version with the corrections that it has missed."""
        return version.revision + self._corrections - version.corrections
