"""No deployment replaces data that requires a login with data that does not, unless the operator accepts that."""

from dataclasses import replace
from pathlib import Path

import pytest

from requorum.common.decisions import Decisions
from requorum.common.no_auth import AUTH_OFF
from requorum.hosts.procedures.restore.procedure import RestoreProcedure
from requorum.inventory import EtcdAuth, Inventory
from requorum.inventory.decisions import with_decisions
from requorum.plugin.output.confirm import confirmation_text
from requorum.plugin.output.layout import flatten
from requorum.statefulset.rules.rebuild import check_accepted
from requorum.statefulset.rules.work import Forecast
from tests.unit.builders import data, emptied, inventory, stopped
from tests.unit.plugin.output.restoring_run import restoring

REFUSED = [("restore-disables-auth", "--accept-no-auth")]
ACCEPTED = Decisions(accept_no_auth=True)


def with_credentials() -> Inventory:
    plain = inventory(accept_loss=True)
    return replace(plain, etcd=replace(plain.etcd, auth=EtcdAuth(user="root", password_env="PASSWORD")))


def refusals(problems) -> list[tuple[str, str]]:
    return [(problem.code, str(problem.decisions)) for problem in problems]


@pytest.mark.parametrize(("is_enabled", "expected"), [(False, REFUSED), (True, [])])
def test_credentials_count_when_all_data_is_gone(tmp_path: Path, is_enabled: bool, expected: list) -> None:
    run = restoring(tmp_path, chosen=with_credentials(), auth_enabled=is_enabled)
    assert refusals(run.current_diagnosis.problems) == expected


@pytest.mark.parametrize(
    ("host", "snapshot", "expected"),
    [
        (stopped(0), {}, []),
        (stopped(0, replace(data(0), db=replace(data(0).db, auth_enabled=True))), {}, REFUSED),
        (stopped(0, replace(data(0), may_switch_auth=True)), {}, REFUSED),
        (stopped(0), {"has_later_auth": True}, REFUSED),
    ],
    ids=["never enabled", "database", "unapplied", "replay"],
)
def test_the_present_data_counts_without_credentials(tmp_path: Path, host, snapshot: dict, expected: list) -> None:
    run = restoring(tmp_path, host, emptied(1), emptied(2), chosen=inventory(accept_loss=True), **snapshot)
    assert refusals(run.current_diagnosis.problems) == expected


def test_the_result_repeats_the_losses_of_the_plan(tmp_path: Path) -> None:
    run = restoring(tmp_path, chosen=with_decisions(with_credentials(), ACCEPTED), v2_keys=3)
    assert run.acts
    assert AUTH_OFF in flatten(confirmation_text(run))
    results = dict(RestoreProcedure(run).results())
    assert results["warning"] == AUTH_OFF
    assert results["v2 data"].startswith("The backup's 3 v2 keys are lost")
    [record] = RestoreProcedure(run).records()
    assert {results["warning"], results["v2 data"]} <= set(record.notes)


@pytest.mark.parametrize("sign", ["had_auth", "has_credentials"])
def test_a_statefulset_needs_the_same_flag(sign: str) -> None:
    plain = Forecast("the snapshot", 400, 100, 1 << 20)
    assert refusals(check_accepted(plain, Decisions())) == []
    opening = replace(plain, **{sign: True})
    assert refusals(check_accepted(opening, Decisions(accept_loss=True))) == REFUSED
    assert refusals(check_accepted(opening, ACCEPTED)) == []
