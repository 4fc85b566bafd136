"""Only one member has data, and it is damaged. It is never forced, and its salvage needs `--accept-loss`.

k3s is not tested here. Its plan changes nothing, and prints a salvage that has the flag.
"""

import pytest

from tests.unit.safeguards.deployments import FAKES
from tests.unit.safeguards.hazards import BAD_DATABASE, BAD_WAL, CURRENT, stopped, without_wal
from tests.unit.safeguards.situation import Situation

DAMAGED = {"damaged WAL": BAD_WAL, "damaged database": BAD_DATABASE, "no WAL": without_wal(CURRENT)}


@pytest.mark.parametrize("deployment", ["service", "statefulset"])
@pytest.mark.parametrize("damage", DAMAGED)
def test_the_only_data_is_salvaged_only_with_consent(damage, deployment, tmp_path, monkeypatch):
    situation = Situation((stopped(DAMAGED[damage]), stopped(None), stopped(None)))
    result = FAKES[deployment](situation, tmp_path, monkeypatch).recover()
    assert result.plan is None
    assert "replay-would-lose-data" in {problem.code for problem in result.problems}
    assert result.advised.accept_loss
