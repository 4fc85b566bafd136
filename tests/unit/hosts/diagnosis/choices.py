"""Follow a refusal that asks which history to keep."""

from collections.abc import Sequence

from requorum.common.decisions import Decisions
from requorum.hosts.diagnosis.assessment.capabilities import Capabilities
from requorum.hosts.diagnosis.preflight.stopped import START
from requorum.hosts.diagnosis.unreachable import Survey
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.inventory import Inventory
from requorum.inventory.decisions import with_decisions
from requorum.run.verdict import Verdict
from tests.unit.builders import inventory, name, names
from tests.unit.hosts.diagnosis.messages import advice, codes, proof


def decided(hosts: Survey, flags: Decisions, given: Inventory | None = None) -> HostDiagnosis:
    """Return the diagnosis of a run that has these flags and can start members."""
    return diagnose(with_decisions(given or inventory(len(hosts)), flags), hosts, capabilities=Capabilities({START}))


def keeping(survivor: int) -> Decisions:
    """Return the flags that keep a host's data, whatever it lacks."""
    return Decisions(survivor=name(survivor), accept_loss=True)


def assert_choice(
    hosts: Survey,
    evidence: str,
    *,
    keeps: int,
    discards: Sequence[int],
    code: str = "split-history",
    lost: Sequence[int] = (),
    then_lost: Sequence[int] = (),
) -> None:
    """Assert that the run is refused until both flags are given, and that it then discards exactly these hosts.

    The hosts in `lost` are declared lost from the start, and those in `then_lost` together with the flags.
    """
    given, flags = inventory(len(hosts), lost=lost), keeping(keeps)
    found = diagnose(given, hosts)
    assert (found.verdict, found.may_continue, codes(found)) == (Verdict.UNPROVEN, False, [(code, "")]), proof(found)
    assert (found.loss, found.joiners, found.to_start) == ("", (), ())
    assert evidence in proof(found), proof(found)
    assert found.problems[0].decisions == flags, advice(found)
    assert str(flags) in advice(found)
    assert "Do not start or restart etcd" in advice(found)
    for half in (Decisions(survivor=name(keeps)), Decisions(accept_loss=True)):
        assert codes(decided(hosts, half, given)) == [(code, "")]
    plan = decided(hosts, flags | Decisions(lost=names(*then_lost)), given)
    assert (plan.acts, plan.survivor, plan.other_cluster) == (True, name(keeps), names(*discards)), proof(plan)
    assert set(plan.other_cluster) <= set(plan.others) - {*plan.members, *plan.to_start}
    assert f"only on {', '.join(plan.other_cluster)} is lost" in plan.loss, plan.loss
