"""A rescue meets its targets on a few small members. `python -m tests.real_etcd.rescue_accuracy` measures many.

The members are recorded, because etcd's pages depend on timing and a seed cannot reproduce them.
`python -m tests.real_etcd.test_rescue_accuracy` records them again.
"""

import lzma
import subprocess
import tempfile
from pathlib import Path

import pytest

from tests.database_damage import KINDS
from tests.real_etcd.etcd_versions import SUITES, EtcdUnavailableError, get
from tests.real_etcd.rescue_accuracy import judge
from tests.real_etcd.rescue_member import KnownMember, generate

RECORDED = Path(__file__).with_name("recorded")


@pytest.mark.usefixtures("etcds")
@pytest.mark.parametrize(("number", "suite"), list(enumerate(SUITES)))
def test_etcd_serves_the_true_keys_after_a_rescue(seed: str, number: int, suite: str, tmp_path: Path) -> None:
    try:
        etcd = get(suite)
    except EtcdUnavailableError as error:
        pytest.skip(str(error))
    archive = lzma.decompress((RECORDED / f"{suite}.tar.xz").read_bytes())
    subprocess.run(["tar", "-C", tmp_path, "-xf", "-"], input=archive, check=True)
    for kind in KINDS:
        trial = judge(etcd, KnownMember(tmp_path, f"{seed}-{number}"), kind, tmp_path)
        assert not trial.false_claims, kind
        assert not trial.missed_targets(kind), kind


def record() -> None:
    for number, suite in enumerate(SUITES):
        with tempfile.TemporaryDirectory() as folder:
            generate(get(suite), Path(folder), f"1-{number}", objects=400, compressible=True)
            subprocess.run(["tar", "-C", folder, "--sparse", "-cJf", RECORDED / f"{suite}.tar.xz", "."], check=True)


if __name__ == "__main__":
    record()
