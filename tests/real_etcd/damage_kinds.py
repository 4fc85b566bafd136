"""The kinds of random damage. Each changes an image, which begins as a member's intact files.

A member's WAL is either whole, or has lost its first segment to a purge and has one or two segments left.
Requorum's readers play no part in the damage.

- `power-loss`: Some sectors of an unacknowledged write are lost. The database's last commit is usually unfinished.
- `older-database`: The database is an earlier copy, and the WAL is whole.
- `outdated-database`: The database is older than the last Raft snapshot, and the WAL is purged.
- `zeroed-pages`, `stale-pages`, `swapped-pages`, `cut-pages`: One to three pages are damaged. Nine times in ten, they
  are chosen from the pages in use.
- `meta-page`, `freelist-page`: That page is zeroed, stale or swapped.
- `cut-database`: The file ends early.
- `copy-during-writes`: The database is made of parts that were copied at successive moments, as a slow reader would
  see it. The WAL is from the first or the last of those moments.
- `cut-segment`, `missing-segment`: A WAL segment ends early or is gone. Half of these images also have an older database.
"""

import random
from collections.abc import Callable
from dataclasses import dataclass, replace
from pathlib import Path

from tests.real_etcd.damage_etcd import VERSIONS, Keys
from tests.real_etcd.damage_pages import PAGE, Pages, read_page, replace_pages
from tests.real_etcd.damage_recording import PURGED, SEGMENTS, WHOLE, File, Moment, Recording

_SECTOR = 512


class Image:
    """A member's files, and the states that count as their true keys."""

    def __init__(self, recording: Recording, layout: str, rng: random.Random) -> None:
        self.recording, self.moments, self.rng = recording, recording.moments[layout], rng
        self.position = rng.randrange(1, len(self.moments))
        self.moment = self.moments[self.position]
        self.database = self.moment.database
        self.segments = self.read_wal(self.moment)
        self.truths: list[Keys] = [recording.states[self.moment.state]]
        self.changes: list[str] = []

    @property
    def pages(self) -> Pages:
        return Pages.read(self.moment.database.content)

    @property
    def earlier(self) -> list[Moment]:
        databases = [one.database for one in self.recording.databases]
        return self.recording.databases[: databases.index(self.moment.database)]

    def read_wal(self, moment: Moment) -> dict[str, File]:
        read = self.recording.read_segment
        return {name: File(read(name, end), size) for name, (end, size) in moment.segments.items()}

    def aim(self) -> list[int]:
        """Return one to three pages, which are usually in use."""
        pages = self.pages
        among = pages.in_use if self.rng.random() < 0.9 else range(pages.count)
        return self.rng.sample(among, self.rng.choice((1, 1, 2, 3)))

    def change_pages(self, how: str, pages: dict[int, bytes]) -> None:
        self.database = replace(self.database, content=replace_pages(self.database.content, pages))
        self.changes.append(f"{how}: {sorted(pages)}")

    def write(self, data: Path) -> None:
        snap, wal = data / "member/snap", data / "member/wal"
        snap.mkdir(parents=True)
        wal.mkdir()
        self.database.write(snap / "db")
        for name, content in self.moment.raft_snapshots.items():
            (snap / name).write_bytes(content)
        for name, segment in self.segments.items():
            segment.write(wal / name)


def _leave_intact(image: Image) -> None:
    image.changes.append("none")


def _lose_power(image: Image) -> None:
    """Persist only some sectors of an unacknowledged write, and perhaps only some pages of the last commit."""
    rng, name = image.rng, max(image.segments)
    old = image.segments[name]
    content = bytearray(image.recording.read_segment(name, image.moment.next_end))
    sectors = range(len(old.content) // _SECTOR, (len(content) - 1) // _SECTOR + 1)
    lost = rng.choice((sectors[rng.randrange(len(sectors)) :], [one for one in sectors if rng.random() < 0.3]))
    for sector in lost:
        part = slice(sector * _SECTOR, (sector + 1) * _SECTOR)
        content[part] = old.content[part].ljust(_SECTOR, b"\0")
    image.segments[name] = replace(old, content=bytes(content))
    image.changes.append(f"of the WAL's sectors {sectors[0]} to {sectors[-1]}, these are lost: {list(lost)}")
    image.truths.append(image.recording.states[image.moment.state + 1])
    if rng.random() < 0.7:
        new, previous = image.database, image.moments[image.position - 1].database
        free = sorted({*range(image.pages.count)} - {*Pages.read(previous.content).in_use})
        image.database = replace(new, content=previous.content)
        written = {number: read_page(new.content, number) for number in free if rng.random() < 0.5}
        image.change_pages("the previous database, with pages of an unfinished commit", written)


def _use_older_database(image: Image, *, precedes_raft_snapshot: bool = False) -> None:
    snapshots = image.moment.raft_snapshots
    older = image.rng.choice(
        [one for one in image.earlier if (one.raft_snapshots != snapshots) == precedes_raft_snapshot]
    )
    image.database = older.database
    image.changes.append(f"the database is {len(image.earlier) - image.earlier.index(older)} moments older")


def _use_outdated_database(image: Image) -> None:
    _use_older_database(image, precedes_raft_snapshot=True)


def _zero(image: Image, numbers: list[int]) -> None:
    image.change_pages("zeroed pages", dict.fromkeys(numbers, bytes(PAGE)))


def _earlier_content(image: Image, number: int) -> bytes:
    """Return one of the last two different contents of a page. A page that was written only once had zeros."""
    contents = [bytes(PAGE), *(read_page(one.database.content, number) for one in image.earlier)]
    different = [one for one in dict.fromkeys(contents) if one != read_page(image.database.content, number)]
    return image.rng.choice(different[1:][-2:] or [bytes(PAGE)])


def _make_stale(image: Image, numbers: list[int]) -> None:
    image.change_pages("stale pages", {number: _earlier_content(image, number) for number in numbers})


def _swap(image: Image, numbers: list[int]) -> None:
    for one in numbers:
        other, content = image.rng.choice([n for n in image.pages.tree if n != one]), image.database.content
        image.change_pages("swapped pages", {one: read_page(content, other), other: read_page(content, one)})


def _cut(image: Image, numbers: list[int]) -> None:
    for number in numbers:
        at = image.rng.randrange(_SECTOR, PAGE, _SECTOR)
        rest = image.rng.choice((bytes(PAGE), _earlier_content(image, number)))[at:]
        image.change_pages(f"page cut at byte {at}", {number: read_page(image.database.content, number)[:at] + rest})


def _aimed(change: Callable[[Image, list[int]], None]) -> Callable[[Image], None]:
    return lambda image: change(image, image.aim())


def _damage_meta(image: Image) -> None:
    image.rng.choice((_zero, _make_stale, _swap))(image, image.rng.choice(([0], [1], [0, 1])))


def _damage_freelist(image: Image) -> None:
    image.rng.choice((_zero, _make_stale, _swap))(image, image.pages.freelist[:1])


def _cut_database(image: Image) -> None:
    size = image.rng.randrange(0, image.pages.count * PAGE, image.rng.choice((1, PAGE)))
    image.database = File(image.database.content[:size], size)
    image.changes.append(f"the database ends at byte {size}")


def _copy_during_writes(image: Image) -> None:
    """Read the database from front to back while it changes, and the WAL before or after it."""
    rng = image.rng
    moments = image.moments[rng.randrange(image.position) : image.position + 1]
    ends = [*sorted(rng.randrange(2, image.pages.count) for _ in moments[1:]), image.pages.count]
    parts = [
        read_page(moment.database.content, number)
        for moment, start, end in zip(moments, [0, *ends], ends, strict=False)
        for number in range(start, end)
    ]
    image.database = replace(image.database, content=b"".join(parts))
    image.changes.append(f"the database has parts of {len(moments)} moments, which end at pages {ends}")
    if rng.random() < 0.25:
        image.segments = image.read_wal(moments[0])
        image.changes.append("the WAL was copied first")
    image.truths = image.recording.states[moments[0].state : moments[-1].state + 1]


def _cut_segment(image: Image) -> None:
    name = image.rng.choice(sorted(image.segments))
    content = image.segments[name].content
    size = len(content) - image.rng.randint(1, min(len(content), image.rng.choice((20_000, len(content)))))
    image.segments[name] = File(content[:size], size)
    image.changes.append(f"{name} ends at byte {size} of {len(content)}")
    if image.rng.random() < 0.5:
        _use_older_database(image)


def _remove_segment(image: Image) -> None:
    name = image.rng.choice(sorted(image.segments))
    del image.segments[name]
    image.changes.append(f"{name} is missing")
    if image.rng.random() < 0.5:
        _use_older_database(image)


@dataclass(frozen=True)
class Kind:
    """A kind of damage, and the members to which it applies. A layout that is listed twice is twice as likely."""

    apply: Callable[[Image], None]
    is_harmless: bool = False
    layouts: tuple[str, ...] = (WHOLE, WHOLE, PURGED, PURGED, SEGMENTS)
    versions: tuple[str, ...] = VERSIONS


KINDS = {
    "undamaged": Kind(_leave_intact, is_harmless=True),
    "power-loss": Kind(_lose_power, is_harmless=True),
    "older-database": Kind(_use_older_database, is_harmless=True, layouts=(WHOLE,)),
    "outdated-database": Kind(_use_outdated_database, layouts=(PURGED, SEGMENTS)),
    "zeroed-pages": Kind(_aimed(_zero)),
    "stale-pages": Kind(_aimed(_make_stale)),
    "swapped-pages": Kind(_aimed(_swap)),
    "cut-pages": Kind(_aimed(_cut)),
    "meta-page": Kind(_damage_meta),
    "freelist-page": Kind(_damage_freelist, versions=("3.2",)),  # Later versions store no freelist.
    "cut-database": Kind(_cut_database),
    "copy-during-writes": Kind(_copy_during_writes),
    "cut-segment": Kind(_cut_segment),
    "missing-segment": Kind(_remove_segment, layouts=(WHOLE, PURGED, SEGMENTS, SEGMENTS)),
}
