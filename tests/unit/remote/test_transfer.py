"""Bulk data arrives intact, and is compressed only on a slow link."""

import io
import subprocess
from pathlib import Path

import pytest

from requorum.remote.transfer import MALFORMED, PROBE, SEND, decode, received

SLOW_CLOCK = "date() { [ -e began ] && echo 9000000000 || { : > began; echo 0; }; }"
STOPPED_CLOCK = "date() { echo 0; }"


def sent(data: bytes, clock: str, directory: Path) -> bytes:
    words = ["bash", "-c", f"{clock}\n{SEND}\nsend"]
    return subprocess.run(words, input=data, capture_output=True, check=True, cwd=directory).stdout


@pytest.mark.parametrize("clock", [SLOW_CLOCK, STOPPED_CLOCK], ids=["slow", "fast"])
@pytest.mark.parametrize("size", [0, 5, PROBE, PROBE + 1, PROBE + 2, PROBE + 100_000])
def test_every_byte_arrives(size: int, clock: str, tmp_path: Path) -> None:
    data = (b"\0\n\xffz" * (size // 4 + 1))[:size]
    output = sent(data, clock, tmp_path)
    assert received(io.BytesIO(output)).read() == data
    (tmp_path / "file").write_bytes(output)
    decode(tmp_path / "file")
    assert (tmp_path / "file").read_bytes() == data
    assert (len(output) < size) is (clock == SLOW_CLOCK and size > PROBE + 2)


def test_a_truncated_compressed_stream_is_an_error(tmp_path: Path) -> None:
    output = sent(bytes(PROBE + 100_000), SLOW_CLOCK, tmp_path)
    with pytest.raises(MALFORMED):
        received(io.BytesIO(output[:-20])).read()
