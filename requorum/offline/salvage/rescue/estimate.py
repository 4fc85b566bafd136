"""Estimate the revision while a rescue applies the WAL. Entries do not record the revisions that they made.

Invariant: the true revision lies within `max_error` of the estimate, and `likely_error` is at most `max_error`.
Each entry that may or may not have made a revision adds one to `max_error`, and only a known revision resets it. So two
versions that were written since then with the same `max_error` have no guess between them, and are wrong by the same amount.

Only `Estimate` changes these numbers, both its own and the copies in the versions that it has stamped.
"""

from __future__ import annotations

from requorum.offline.salvage.rescue.keys import Version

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
        self.revision, self.max_error, self._likely_error = revision, max_error, max_error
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
        version.revision, version.corrections = self.revision, self._corrections
        version.max_error, version.likely_error = self.max_error, self._likely_error
        if self.max_error:
            self._estimated.append(version)

    def replace_with(self, known: int) -> None:
        """Continue from a known revision, and pass on what it shows to the versions that were written before it."""
        error = known - self.revision
        for one in self._estimated:
            one.likely_error = one.max_error if error else 0
            missed = self._corrections - one.corrections
            if not error and not missed and one.max_error == 1:  # The only guess before it is taken as confirmed.
                one.max_error = 0
            elif one.max_error == self.max_error and abs(error) <= self.max_error:
                one.revision, one.max_error = max(2, one.revision + missed + error), 0
                if one.version == 1:
                    one.created = one.revision
        self.start(known, 0)

    def correct(self, version: Version, seen: int) -> None:
        """Move the estimate so that a recent version has the revision at which a client saw it. Others are ignored.

        The comparison may have failed, so this is a better guess but no proof: `max_error` stays as it is.
        """
        if not version.likely_error:
            return
        recent = self._estimated[-_RECENT:]
        if not any(one is version for one in recent):
            return
        shift = seen - (version.revision + self._corrections - version.corrections)
        self.revision = max(1, self.revision + shift)
        self._corrections += shift
        self._likely_error = max(0, self._likely_error - version.likely_error)
        for one in recent:
            if one.max_error == version.max_error:
                one.revision = seen if one is version else max(2, one.revision + self._corrections - one.corrections)
                one.corrections, one.likely_error = self._corrections, 0
