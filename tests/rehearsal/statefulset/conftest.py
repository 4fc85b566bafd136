"""Fixtures for rehearsals on a StatefulSet. The tests share one Kubernetes, and each cluster gets its own namespace.

Set REQUORUM_STATEFULSET_LAB to the name of a running lab to use that one. It is never restarted or taken down.
"""

import os
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from typing import Any

import pytest

from lab import Lab, binaries, statefulset
from lab.state import WHOLE
from lab.statefulset import Etcd, Manifest, Namespace, Options
from tests.rehearsal.conftest import CLUSTER, OWN_ETCD

Deploy = Callable[..., Etcd]


@pytest.fixture
def deploy(request: pytest.FixtureRequest) -> Iterator[Deploy]:
    """Return a function that takes the fields of `Options` and `edit`, and returns a whole, empty cluster.

    If `nodes` names `node-0`, the lab has that second node, and the test may power it off.
    """
    with ExitStack() as cleanup:

        def deploy_one(edit: Callable[[Manifest], object] | None = None, **fields: Any) -> Etcd:
            options = Options(**fields)
            lab = _provide_lab(request, workers=len(set(options.nodes) - {"cp-0"}))
            if "node-0" in options.nodes:
                cleanup.callback(_boot_workers, lab)
            namespace = Namespace.create(lab, f"test-{os.urandom(4).hex()}")
            cleanup.callback(namespace.delete)
            etcd = statefulset.deploy(namespace, options, edit)
            if OWN_ETCD:
                binaries.verify_members(OWN_ETCD, map(etcd.client, etcd.members))
            request.node.stash[CLUSTER] = etcd
            return etcd

        yield deploy_one


def _provide_lab(request: pytest.FixtureRequest, workers: int) -> Lab:
    name = os.environ.get("REQUORUM_STATEFULSET_LAB")
    if name:
        lab = Lab.attach(name)
        if lab.record.spec.workers < workers:
            pytest.skip(f"the lab {name} was not built with --nodes {workers}")
        return lab
    lab = request.getfixturevalue("labs")(topology="statefulset", nodes=workers, whole=False)
    if not lab.is_on("cp-0"):  # a test on another lab has powered it off
        lab.restore(WHOLE)
    return lab


def _boot_workers(lab: Lab) -> None:
    for node in lab.record.workers:
        if not lab.is_on(node):
            lab.boot(node)
