"""etcd 3.5.0 to 3.5.2 can lose a write that no comparison finds, so the loss is not stated as "None"."""

import pytest

from tests.unit.safeguards.deployments import FAKES
from tests.unit.safeguards.hazards import BAD_DATABASE, failing, stopped
from tests.unit.safeguards.outcome import Result
from tests.unit.safeguards.situation import NAMES, Situation


@pytest.mark.parametrize("deployment", ["service", "statefulset"])
@pytest.mark.parametrize(("version", "extent"), [("3.5.2", "unknown"), ("3.5.16", "none")])
def test_the_loss_is_unknown_if_etcd_may_have_skipped_a_write(deployment, version, extent, tmp_path, monkeypatch):
    situation = Situation((stopped(), failing(BAD_DATABASE), failing(BAD_DATABASE)), version=version)
    for fake in ("fake_hosts", "fake_statefulset"):
        monkeypatch.setattr(f"tests.unit.safeguards.{fake}.VERSION", version)
    with FAKES[deployment](situation, tmp_path, monkeypatch)._examine("recovery", situation.flags, Result()) as managed:
        loss = managed.run.current_diagnosis.possible_loss
    assert loss.assess(NAMES).extent == extent, loss
    assert ("was ever killed" in str(loss)) is (extent == "unknown")
