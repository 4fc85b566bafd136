"""The survey waits for a node service that systemd is about to restart. systemctl is a fake here."""

from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import cast

import pytest

from requorum.hosts.facts.host import HostFacts
from requorum.hosts.launchers.containers import pod
from requorum.hosts.survey.surveyor import Surveyor
from requorum.remote import Remote
from tests.unit.builders import emptied, machine, name
from tests.unit.local_shell import LocalShell, stand_in
from tests.unit.pods import pod_unit

pytestmark = pytest.mark.always


@pytest.mark.parametrize(
    ("is_active", "seconds", "expected"),
    [("n > 2", 20, "active"), ("n % 2", 4, "activating")],
    ids=["restarted once", "exits at every start"],
)
def test_only_a_lasting_state_counts(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_active: str, seconds: int, expected: str
) -> None:
    systemctl = f"""[ "$*" = 'show origin-node.service -p ActiveState -p MainPID' ] || exit 64
echo >> {tmp_path}/calls; n=$(wc -l < {tmp_path}/calls)
if (({is_active})); then echo ActiveState=active; else echo ActiveState=activating; fi"""
    later = replace(emptied(1), machine=machine(1, has_wal=False, clock=1_700_000_020.0))
    readings = {
        name(0): [replace(emptied(0), unit=pod_unit(node=state)) for state in ("activating", "active")],
        name(1): [emptied(1), later],
    }
    monkeypatch.setattr(Surveyor, "read_host", lambda _, host: readings[host].pop(0))
    monkeypatch.setattr(pod, "settle_command", partial(pod.settle_command, seconds=seconds))
    shell = LocalShell(stand_in(tmp_path / "bin", "systemctl", systemctl))
    found, other = Surveyor(dict.fromkeys(readings, cast(Remote, shell)), "/backup").all().values()
    assert other == later, "a reading from before the wait would look like clock skew"
    assert isinstance(found, HostFacts)
    assert found.unit.runtime.node == expected
