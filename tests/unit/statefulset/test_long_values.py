"""The comparison of a volume's database with its WAL finds a long value by its start, and still compares all of it."""

import pytest

from requorum.etcd.storage.trace import _find_long

PUT = bytes(range(256)) * 8
CHANGED = PUT[:-1] + b"x"


@pytest.mark.parametrize(
    "data", [b"", PUT, b"tag" + PUT, CHANGED, PUT[:-1], CHANGED + PUT, PUT + b"tag" + PUT], ids=len
)
@pytest.mark.parametrize("begin", [0, 1])
def test_the_result_is_that_of_a_plain_search(data, begin):
    assert _find_long(data, PUT, begin) == data.find(PUT, begin)
