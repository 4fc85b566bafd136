"""Where an undelete stops the controller manager."""

from types import SimpleNamespace

from requorum.hosts.clients.kubernetes import pause
from requorum.hosts.clients.kubernetes.facts import COMPONENTS


def test_the_kubelet_of_a_member_that_is_down_is_not_restarted(monkeypatch):
    state = SimpleNamespace(
        in_use=True, components=COMPONENTS, pending_restarts=(), copies=(), config=SimpleNamespace(prefix="/registry")
    )
    advisor = SimpleNamespace(is_run_by_kubelet=True)
    hosts = {name: SimpleNamespace(advisor=advisor, api=SimpleNamespace(is_healthy=name != "c")) for name in "abc"}
    run = SimpleNamespace(
        all_reached=hosts,
        reached=hosts,
        survey=hosts,
        remotes=hosts,
        approved_changes=(),
        approved_plan=None,
        inventory=SimpleNamespace(master_names=()),
    )
    monkeypatch.setattr(pause.ControlPlaneHost, "of", lambda _: state)
    monkeypatch.setattr(pause.HostClient, "read_range", lambda *_, **__: ["a lease"] * 3)
    found = pause.plan_pause(run, "a", is_needed=True)
    assert (found.hosts, found.is_complete) == (("a", "b"), False)
    assert "3 API servers" in found.risk
