"""After a bump, clients are restarted unless every key belongs to one that lists again."""

import base64
import json
import shlex
from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace

import pytest

from requorum.api import Cluster
from requorum.common.wording import Lasting
from requorum.etcd.bump import MARGIN, Bump, decide_bump
from requorum.etcd.storage.patroni import PatroniCluster
from requorum.etcd.watchers import RESTART_WATCHERS
from requorum.remote import RemoteError
from requorum.run.diagnosis import BumpPlan
from requorum.run.patroni.plan import PatroniPlan
from requorum.statefulset.fixture import StatefulSet
from tests.unit.builders import emptied, inventory, name, stopped
from tests.unit.hosts.procedures.bump.bump_decisions import decided

KUBERNETES = [b"/registry/pods/a", b"/registry/pods/b", b"compact_rev_key"]
PATRONI = [b"/service/orders/leader", b"/service/orders/members/a"]
CLUSTERS = (PatroniCluster(b"/service/orders"), PatroniCluster(b"/old", is_v2=True))
type Keys = list[bytes] | None
type Deployment = Callable[[Keys, Bump], list[str]]


def answer(keys: Keys, start: str) -> str:
    """Return the output of a fake etcdctl for the first key from `start` on. Without keys, it cannot be reached."""
    if keys is None:
        raise RemoteError("etcd-0", expected="an answer", found="none", advice="")
    later = sorted(key for key in keys if key >= start.encode())
    return json.dumps({"kvs": [{"key": base64.b64encode(later[0]).decode()}]} if later else {})


@pytest.fixture(params=["hosts", "StatefulSet"])
def list_tasks(request: pytest.FixtureRequest, tmp_path: Path) -> Deployment:
    def on_hosts(keys: Keys, bump: Bump) -> list[str]:
        def run_script(script: str, seconds: int) -> SimpleNamespace:
            return SimpleNamespace(stdout=answer(keys, shlex.split(script.splitlines()[-1])[-1]))

        run = decided(tmp_path, inventory(), stopped(0), emptied(1), emptied(2))
        run.diagnosis = run.diagnosis.with_plan(BumpPlan(bump)).with_plan(PatroniPlan(CLUSTERS))
        run.remotes = {name(0): SimpleNamespace(run=run_script)}
        return Cluster(run).tasks_after_bump()

    def in_statefulset(keys: Keys, bump: Bump) -> list[str]:
        statefulset = StatefulSet.__new__(StatefulSet)
        statefulset.run = SimpleNamespace(bump=bump)
        statefulset.work = SimpleNamespace(final_members=("etcd-0",), patroni=CLUSTERS)
        statefulset._etcdctl = lambda _: SimpleNamespace(run=lambda *words, seconds: answer(keys, words[-1]))
        return statefulset._advise_on_watchers()

    return on_hosts if request.param == "hosts" else in_statefulset


@pytest.mark.parametrize("keys", [KUBERNETES, PATRONI, KUBERNETES + PATRONI], ids=["Kubernetes", "Patroni", "both"])
def test_known_clients_need_no_restart(list_tasks: Deployment, keys: Keys) -> None:
    assert list_tasks(keys, Bump(MARGIN)) == []


@pytest.mark.parametrize("other", [b"\0", b"/old/a", b"/registry0", b"/service/orders-api/a", b"/services/a", b"\xff"])
def test_one_other_key_leaves_the_task(list_tasks: Deployment, other: bytes) -> None:
    [task] = list_tasks([*KUBERNETES, *PATRONI, other], Bump(MARGIN))
    assert task.startswith("Restart each client that does not list its keys again")
    assert type(task) is Lasting  # Neither a later bump nor a loss of nothing ends it.


@pytest.mark.parametrize("keys", [[], None], ids=["no keys", "no answer"])
def test_unknown_clients_leave_the_task(list_tasks: Deployment, keys: Keys) -> None:
    assert list_tasks(keys, Bump(MARGIN)) == [RESTART_WATCHERS]


def test_without_a_bump_no_watch_is_ended(list_tasks: Deployment) -> None:
    assert list_tasks([b"/services/a"], decide_bump(None, MARGIN, is_lossless=True)) == []
