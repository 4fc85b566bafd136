"""The StatefulSet that the lab's command line deploys, describes and rehearses on."""

import shlex
import sys
from collections.abc import Callable
from functools import partial
from pathlib import Path

from lab.cluster import Lab
from lab.errors import LabError
from lab.statefulset import faults
from lab.statefulset.deployment import deploy
from lab.statefulset.etcd import Etcd
from lab.statefulset.load import find_lost_writes, writing
from lab.statefulset.namespace import Namespace
from lab.statefulset.options import Options
from lab.statefulset.past import InStatefulSet
from lab.witness import Witness, watch

NAMESPACE = "demo"


def provide(lab: Lab) -> Etcd:
    """Deploy the lab's StatefulSet unless it exists, and return it. Its members take the nodes in turn."""
    members = lab.record.spec.members
    nodes = lab.record.kubelets
    placement = tuple(nodes[member % len(nodes)].short for member in range(members))
    options = Options(members, nodes=placement, past=lab.record.spec.past)
    namespace = Namespace(lab, NAMESPACE)
    if not namespace.request("GET", f"/api/v1/namespaces?fieldSelector=metadata.name%3D{NAMESPACE}")["items"]:
        return deploy(Namespace.create(lab, NAMESPACE), options)
    etcd = Etcd(namespace, options)
    etcd.statefulset()  # raises if an earlier `up` was interrupted before it
    return etcd


def describe_access(etcd: Etcd) -> str:
    """Return the commands with which a user begins."""
    namespace = etcd.namespace
    return (
        f"The StatefulSet is {namespace.name}/etcd. To work as a user who has only a Role in its namespace, run:\n"
        f"  export PATH={shlex.quote(str(namespace.programs))}:$PATH\n"
        f"  export KUBECONFIG={shlex.quote(str(namespace.kubeconfig))}\n"
        f"  requorum {shlex.join(etcd.init_arguments(Path('demo.yaml')))}\n"
        f"The administrator's kubeconfig is {namespace.admin_kubeconfig}"
    )


def break_and_recover(lab: Lab, say: Callable[[str], None], run: Callable[[list[str], dict[str, str]], int]) -> int:
    """Empty one member's volume, recover while a client writes, and return Requorum's exit code.

    `run` runs a command in an environment, and returns its exit code.

    Raises:
        LabError: after the recovery, the members differ or lack acknowledged writes.
    """
    etcd = provide(lab)
    before = etcd.fill(keys=200)
    witness = Witness(InStatefulSet(etcd)) if etcd.options.past else None
    say(f"\n{len(before)} keys were written to the StatefulSet {NAMESPACE}/etcd.")
    faults.empty_volume(etcd, 2)
    etcd.wait_down(2)
    say("etcd-2 lost its data, and crashes at every start. A client keeps writing to the other members.")

    inventory = etcd.namespace.directory / "inventory.yaml"
    init = ["requorum", *etcd.init_arguments(inventory)]
    recover = ["pytest", "runbook/", "--inventory", str(inventory), "--confirm", NAMESPACE]
    with writing(etcd) as load:
        for command in (init, recover):
            say(f"\n$ {shlex.join(command)}")
            code = watch(witness, command, partial(run, [sys.executable, "-m", *command], etcd.namespace.environment))
            if code != 0:
                say(f"\n{command[0]} ended with exit code {code}: see its last lines above.")
                return code

    wrong = find_lost_writes(etcd, load)
    expected = etcd.read_all(0) | before
    for member in etcd.members:
        held = etcd.read_all(member)
        for key in sorted(expected.keys() | held.keys()):
            if held.get(key) != expected.get(key):
                wrong.append(f"etcd-{member}: {key!r} is {held.get(key)}, not {expected.get(key)}")
    if wrong:
        raise LabError("the members differ or lack acknowledged writes:\n  " + "\n  ".join(wrong[:50]))
    say(
        f"\nAll three members are back with identical data. They have the {len(before)} keys, and the "
        f"{len(load.acknowledged)} writes that were acknowledged during the recovery."
    )
    return 0
