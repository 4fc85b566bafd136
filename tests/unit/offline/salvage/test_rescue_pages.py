"""What a rescue concludes from the pages of a database, before it looks at the WAL."""

import pytest

from requorum.etcd.storage.protobuf import encode
from requorum.offline.salvage.rescue.buckets import SHAPES
from requorum.offline.salvage.rescue.history import History
from requorum.offline.salvage.rescue.records import DAMAGED, SOUND, SUB_BITS, SUSPECT, Ranges, unpack
from requorum.offline.salvage.rescue.tree import Tree
from tests.unit.offline.salvage.history_files import name_of
from tests.unit.offline.salvage.rescue_files import (
    APPLIED,
    PAGE,
    Image,
    image_of,
    leaf_page,
    lease_item,
    record,
    records,
    tombstone,
)

USER = (b"root", encode(b"root", b"", b"root"))


@pytest.fixture
def read(tmp_path):
    return lambda image, file=0, room=0: Tree(image.save(tmp_path / str(file)), file, room)


def covered(tree):
    return list(tree.covered.whole_revisions())


def revisions(tree):
    return [unpack(packed).revision for packed in tree.records]


def unreadable(revision):
    return name_of(revision), b"junk"


def test_ranges_include_both_ends():
    ranges = Ranges([(8, 8), (2, 4), (3, 3), (5, 6), (11, 10)])
    assert list(ranges) == [(2, 6), (8, 8)]
    assert [ranges.last_absent(limit) for limit in (1, 2, 6, 7, 8, 9)] == [1, 1, 1, 7, 7, 9]
    assert [number in ranges for number in (1, 2, 7, 8)] == [False, True, False, True]
    assert list(ranges.gaps(1, 10)) == [(1, 1), (7, 7), (9, 10)]
    assert list(Ranges([((2 << SUB_BITS) + 1, (6 << SUB_BITS) - 2)]).whole_revisions()) == [(3, 4)]


@pytest.mark.parametrize(
    ("bucket", "sound", "damaged"),
    [
        (b"alarm", (encode(7, 1), b""), [(encode(7, 0), b""), (encode(7, 1), b"x")]),
        (b"auth", (b"authEnabled", b"\1"), [(b"authEnabled", b"\3"), (b"other", b"\1")]),
        (b"authUsers", USER, [(b"roof", USER[1]), (b"a", encode(b"a")), (b"a", encode(b"a", b"no hash"))]),
        (b"authRoles", (b"a", encode(b"a")), [(b"b", encode(b"a")), (b"a", encode(b"a", b""))]),
        (b"lease", lease_item(7), [(lease_item(7)[0], encode(8, 60)), (lease_item(7)[0], encode(7, 0))]),
        (b"members_removed", (b"a1", b"removed"), [(b"g1", b"removed"), (b"a1", b"remove")]),
        (b"meta", (b"term", bytes(8)), [(b"term", bytes(7)), (b"term", b"\x40" + bytes(7))]),
        (b"meta", (b"newSetting", b""), [(b"new\0etting", b""), (b"finishedCompactRev", bytes(8))]),
    ],
)
def test_only_well_formed_items_fit_a_bucket(bucket, sound, damaged):
    assert SHAPES[bucket](*sound)
    assert not any(SHAPES[bucket](*item) for item in damaged)


def test_a_record_that_ends_with_its_page_is_sound(read):
    overhead = len(leaf_page(0, [record(2, value=b"v" * 1000)])) - 1000
    tree = read(image_of([record(2, value=b"v" * (PAGE - overhead))]))
    [stored] = map(unpack, tree.records)
    assert (stored.offset + stored.size) % PAGE == 0
    assert stored.condition == SOUND


@pytest.mark.parametrize(
    "item",
    [
        unreadable(4),
        record(3),
        (name_of(4), record(3)[1]),
        record(4, created=5),
        (name_of(4), encode(b"k", 4, 4, 5 << 8)),
        (name_of(4), record(4)[1][:-1]),
        (name_of(4), encode(b"k")),
        (name_of(4) + b"t", b""),
        (name_of(4) + b"t", record(4)[1]),
        (name_of(4) + b"x", encode(b"k")),
        (name_of(4).replace(b"_", b"-"), record(4)[1]),
        (name_of(4)[:-4] + b"\x80\0\0\0", record(4)[1]),
        record(1 << 62),
    ],
)
def test_an_impossible_record_is_lost_and_not_taken_for_compacted(read, item):
    tree = read(image_of([*records(2, 3), item, record(5)]))
    assert (revisions(tree), covered(tree), tree.compacted) == ([2, 3, 5], [(0, 2), (5, 5)], 0)


def test_a_deletion_whose_key_ends_in_a_zeroed_sector_is_dropped(read):
    assert revisions(read(image_of([tombstone(2, b"k\0"), tombstone(3, b"k" + bytes(600))]))) == [2]


@pytest.mark.parametrize(
    ("size", "at", "content", "condition"),
    [
        (2000, 0, b"", SOUND),
        (2000, 512, bytes(512), DAMAGED),
        (2000, 1024, bytes(512), DAMAGED),
        (2000, 511, bytes(513), SUSPECT),
        (2000, 600, bytes(512), SOUND),
        (465, 512, bytes(512), SUSPECT),
        (466, 512, bytes(512), DAMAGED),
        (200, 500, b"y", SOUND),
        (600, 1000, b"y", DAMAGED),
        (600, 3000, b"y", SOUND),
        (5000, 8000, b"y", DAMAGED),
        (5000, 5000, bytes(100), SUSPECT),
        (600, 600, bytes(100), SOUND),
    ],
    ids=lambda value: len(value) if isinstance(value, bytes) else None,
)
def test_a_value_is_judged_by_its_sectors_and_the_padding(read, size, at, content, condition):
    """The value begins at byte 62 of its page."""
    image = image_of([record(2, value=b"x" * size)])
    image.data[2 * PAGE + at : 2 * PAGE + at + len(content)] = content
    assert unpack(read(image).records[0]).condition == condition


def test_a_reused_overflow_page_cuts_a_value_off(read):
    image = Image()
    image.leaf([record(2, value=b"x" * 5000)])
    del image.data[3 * PAGE :]
    image.leaf(records(3))
    assert [unpack(packed).condition for packed in read(image).records] == [DAMAGED, SOUND]


@pytest.mark.parametrize(
    ("lost", "expected", "revision", "newest", "has_last_root"),
    [
        ((), [(0, 7)], 7, 7, True),
        ((0,), [(0, 7)], 7, 7, False),
        ((0, 1), [(0, 7)], 7, 7, False),
        ((2,), [(0, 1), (4, 7)], 7, 7, True),
        ((3,), [(0, 3), (6, 7)], 7, 7, True),
        ((4,), [(0, 5)], 0, 6, True),
        ((5,), [(2, 2), (4, 4), (6, 6)], 0, 7, True),
        ((6,), [(2, 6)], 0, 7, False),
        ((3, 6), [(2, 2), (6, 6)], 0, 7, False),
    ],
)
def test_a_zeroed_page_costs_only_what_it_showed(read, lost, expected, revision, newest, has_last_root):
    tree = read(image_of(records(2, 3), records(4, 5), records(6, 7)).without(*lost))
    assert (covered(tree), tree.revision, tree.newest) == (expected, revision, newest)
    assert (tree.is_stale, tree.has_last_root) == (False, has_last_root)


@pytest.mark.parametrize(("applied", "newest"), [(6, 3), (7, 10)])
def test_a_branch_cannot_promise_more_revisions_than_there_were_entries(read, applied, newest):
    assert read(image_of(records(2, 3), records(10), applied=applied).without(3)).newest == newest


@pytest.mark.parametrize(
    ("image", "is_stale"),
    [
        (image_of(records(2), records(5), compacted=3), True),
        (image_of(records(2), records(5), compacted=4), False),
        (image_of(records(3)), True),
        (image_of(records(5), compacted=3), True),
        (image_of(records(5), compacted=4), False),
        (image_of(records(2, 3), records(3, 4)), True),
        (image_of([unreadable(2), record(3)]), True),
        (image_of(records(2, 3), free=[records(4)]), True),
        (image_of(records(2, 3), free=[records(3)]), False),
        (image_of([record(2), record(3, b"k2")], compacted=3), True),
        (image_of([record(2), record(3, b"k2")], compacted=3, finished=2), False),
        (image_of([record(2), tombstone(3, b"k2")], compacted=3), False),
        (image_of(records(2, 9), free=[records(3, 4)], compacted=9), False),
        (image_of(records(2, 9), free=[records(3, 4, 5)], compacted=9), True),
        (image_of(records(2), records(9), free=[records(3, 4, 5)], compacted=9), True),
        (image_of(records(2, 9), free=[[*records(3, 4, 5), tombstone(6, b"k3")]], compacted=9), False),
        (image_of(records(*range(3, 13)), free=[records(2)], compacted=9), False),
        (image_of(records(*range(3, 12)), free=[records(2)], compacted=9), True),
    ],
)
def test_a_tree_is_stale_if_no_compaction_explains_it(read, image, is_stale):
    assert read(image).is_stale == is_stale


@pytest.mark.parametrize(
    ("first_leaf", "current_at"),
    [(records(2, 3, 4), 5), ([record(2), unreadable(3), record(4)], 2), ([*records(2, 3), unreadable(4)], 2)],
)
def test_an_unfinished_compaction_counts_only_in_a_whole_tree(read, first_leaf, current_at):
    assert read(image_of(first_leaf, records(5), compacted=5, finished=2)).current_at == current_at


def test_without_a_root_the_compaction_is_inferred_from_skipped_revisions(read):
    assert read(image_of(records(2, 4, 6, 7)).without(4)).compacted == 5


@pytest.mark.parametrize(
    ("items", "compacted", "revision"), [(records(2, 3), 0, 3), ([], 0, 1), ([], 9, 9), ([unreadable(2)], 0, 0)]
)
def test_an_inline_bucket_is_read(read, items, compacted, revision):
    image = Image()
    image.root(items, compacted=compacted)
    tree = read(image)
    assert (tree.revision, tree.is_stale) == (revision, False)


@pytest.mark.parametrize(
    ("items", "other", "lost", "is_chosen"),
    [
        (records(2, 3, 4), {}, (), True),
        (records(2, 3, 4), {"applied": APPLIED - 1}, (), False),
        ([record(2), unreadable(3), record(4)], {}, (), False),
        (records(2), {"applied": APPLIED + 1}, (0,), False),
        (records(2, 3), {"applied": APPLIED + 1}, (), False),
        (records(2, 3), {"applied": APPLIED + 1}, (0,), True),
        (records(2, 3), {}, (0,), False),
        (records(2, 3), {"applied": APPLIED + 1, "members_removed": [(b"1", b"removed")]}, (0,), False),
    ],
)
def test_a_root_that_no_meta_page_names_must_be_newer(read, items, other, lost, is_chosen):
    image = Image()
    unnamed = image.root(image.leaf(items), **other)
    image.root(image.leaf(records(2, 3)))
    tree = read(image.without(*lost))
    assert (tree.root.page == unnamed) == is_chosen
    if is_chosen:
        assert tree.is_stale == (not lost)


@pytest.mark.parametrize(
    ("users", "other", "is_last"), [([], APPLIED, True), ([USER], APPLIED, False), ([], APPLIED + 1, False)]
)
def test_the_root_of_a_stale_tree_is_trusted_only_without_users_and_later_roots(read, users, other, is_last):
    image = Image()
    image.root([], applied=other)
    image.root(image.leaf(records(3)), authUsers=users)
    assert read(image).has_last_root == is_last


@pytest.mark.parametrize(
    ("free", "fork"),
    [
        ([record(3, b"x")], 0),
        ([record(5, b"x")], 5),
        ([record(5, value=b"other")], 0),
        ([record(3, b"x"), record(4, b"y")], 3),
        ([record(3, b"x"), record(6)], 3),
        ([record(6, b"k4", created=2)], 4),
        ([record(6, b"k4", created=4)], 0),
        ([tombstone(6, b"k4")], 0),
    ],
)
def test_revisions_that_were_used_twice_are_found(read, free, fork):
    assert read(image_of(records(2, 3, 4, 5), free=[free])).fork == fork


def test_writes_after_a_fork_move_behind_the_pages_and_the_wal(read):
    later = [record(3, b"x"), tombstone(4, b"k2")]
    tree = read(image_of([record(2), *later], free=[[*records(3, 4), tombstone(5, b"k2")], later[:1]]), room=10)
    assert (revisions(tree), tree.revision, tree.is_stale) == ([2, 3, 4, 5, 16, 16, 17], 17, True)
    assert covered(tree) == [(0, 1), (3, 4), (16, 16)]


LARGE = [record(2, value=b"x" * 5000)]
HUGE = [record(2, value=b"x" * 9000)]
CHANGED = [record(2, value=b"new")]


@pytest.mark.parametrize(
    ("images", "condition"),
    [
        ([image_of(records(2), free=[CHANGED])], SOUND),
        ([image_of(records(2)), image_of(CHANGED)], SUSPECT),
        ([image_of(records(2), free=[CHANGED]).without(3)], SUSPECT),
        ([image_of(LARGE).without(4)], SUSPECT),
        ([image_of(LARGE, free=[LARGE]).without(4)], SOUND),
        ([image_of(HUGE, compacted=2).without(5)], SOUND),
        ([image_of(HUGE, compacted=2, free=[records(3)])], SUSPECT),
        ([image_of(LARGE, compacted=2, free=[records(3)])], SOUND),
    ],
)
def test_a_value_is_suspect_if_it_is_disputed_or_may_have_a_stale_page(read, images, condition):
    history = History([read(image, file) for file, image in enumerate(images)])
    assert history.at(2)[0].condition == condition


@pytest.mark.parametrize(("holder", "other", "is_compacted"), [(0, 3, True), (0, 2, False), (3, 3, False)])
def test_only_a_later_compaction_removes_a_record_of_another_tree(read, holder, other, is_compacted):
    trees = [read(image_of(records(2, 3, 4), compacted=holder)), read(image_of(records(2, 4), compacted=other), 1)]
    assert [unpack(packed).is_compacted for packed in History(trees).records] == [False, is_compacted, False]
