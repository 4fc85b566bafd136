"""An end-to-end demonstration: build a cluster, write to it, break it, and recover it with the runbook."""

import contextlib
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from types import FrameType

from lab import api_writer, inotify, requirements, state, wait, writer
from lab.cluster import Lab
from lab.errors import LabError
from lab.spec import Host, Spec
from lab.statefulset import demo
from lab.witness import OnHosts, Witness, watch

NAME = "rehearsal"
"""The default lab name. An existing lab with this name is treated as left over from a killed rehearsal."""
KEYS = 200
OBJECTS = 100
PROJECT = Path(__file__).resolve().parents[1]


def rehearse(wanted: Spec, say: Callable[[str], None]) -> int:
    """Rehearse a recovery from quorum loss, or of one member of a StatefulSet, and return the runbook's exit code.

    `wanted` has three members. The lab is always taken down afterwards, even after Ctrl-C, SIGTERM or a closed terminal,
    which all raise KeyboardInterrupt.

    Raises:
        LabError: no lab can run here, or the recovered members differ or lack acknowledged writes.
    """
    with reserved(wanted) as cleanup:
        if wanted.topology == "statefulset":
            say("Building a three-member StatefulSet on one Kubernetes node.")
        else:
            say("Building a three-member cluster on three hosts with systemd, sshd and etcd.")
        if wanted.kubernetes:
            say(f"kubeadm sets up Kubernetes {wanted.kubernetes}. The first time, this takes several minutes.")
        try:
            lab = Lab.up(wanted, say=say)
            if wanted.topology == "statefulset":
                return demo.break_and_recover(lab, say, _run)
            return _break_and_recover(lab, say)
        finally:
            cleanup.close()
            say("The lab was taken down. The report is kept.")


@contextlib.contextmanager
def reserved(wanted: Spec) -> Iterator[contextlib.ExitStack]:
    """Prepare this machine for a temporary lab and reserve its name. Yield the stack that takes the lab down."""
    name = wanted.name
    wanted.validate()
    with _signals(_interrupt), contextlib.ExitStack() as locks:
        requirements.require_possible()
        if name not in state.all_names():  # otherwise removing the leftover lab frees enough
            inotify.require(wanted.etcd_hosts + wanted.masters)
        requirements.install()
        if wanted.kubernetes:
            requirements.install_micromamba()
        requirements.require()
        if name != NAME and name in state.all_names():
            raise LabError(
                f"the lab {name!r} already exists; choose another --name, or run: python -m lab down --name {name}"
            )
        locks.enter_context(state.locked(state.base() / f"{name}.lock", f"the rehearsal {name!r}", wait=False))
        take_down(name)  # left over from a killed rehearsal
        with contextlib.ExitStack() as cleanup:
            cleanup.callback(_take_down_uninterrupted, name)
            yield cleanup


def _take_down_uninterrupted(name: str) -> None:
    # Ignore the signals rather than handle them, so that the child processes of `down` ignore them too.
    with _signals(signal.SIG_IGN):
        take_down(name)


def take_down(name: str) -> None:
    """Remove the lab with this name, if there is one."""
    if not state.forget_unmade(name) and name in state.all_names():
        Lab.attach(name).down()


def _interrupt(number: int, frame: FrameType | None) -> None:
    raise KeyboardInterrupt


@contextlib.contextmanager
def _signals(handler: Callable[[int, FrameType | None], None] | signal.Handlers) -> Iterator[None]:
    """Temporarily set the handler of SIGINT, SIGTERM (sent by tox) and SIGHUP (a closed terminal)."""
    before = {number: signal.signal(number, handler) for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)}
    try:
        yield
    finally:
        for number, previous in before.items():
            signal.signal(number, previous)


def _run(command: list[str], environment: dict[str, str] | None = None) -> int:
    """Run a command on our terminal and return its exit code."""
    # Use a new session. Otherwise Ctrl-C would reach the command twice, from the terminal and from this process.
    return wait_for(subprocess.Popen(command, cwd=PROJECT, env=environment, start_new_session=True))


def wait_for(process: subprocess.Popen[bytes]) -> int:
    """Return the exit code of a process. Forward an interrupt once, then wait for the exit."""
    with process:
        try:
            return process.wait()
        except KeyboardInterrupt:
            with _signals(signal.SIG_IGN):
                process.send_signal(signal.SIGINT)
                process.wait()
            raise


def _break_and_recover(lab: Lab, say: Callable[[str], None]) -> int:
    record = lab.record.directory / "acknowledged.jsonl"
    client = writer.Writer(lab, record)
    acknowledged = [write for write in client.write(KEYS) if write.revision is not None]
    client.close()
    wait.until(lambda: not writer.differences(lab), "every member has the written keys", within=30)
    say(f"\n{len(acknowledged)} of {KEYS} writes were acknowledged.")

    witness = Witness(OnHosts(lab)) if lab.record.spec.past else None

    # kubeadm's last host lists all members. Emptied, it would rejoin the first and bring the quorum back.
    survivor = lab.hosts[-1 if lab.record.spec.topology == "kubeadm" else 0]
    lost = [host for host in lab.hosts if host != survivor]
    objects = _write_objects(lab, lost, say) if lab.record.spec.kubernetes else {}
    lab.break_hosts(lost, "destroyed")
    names = " and ".join(host.short for host in lost)
    say(f"{names} lost power and their data, and have rebooted. Quorum is lost: {survivor.short} cannot accept writes.")

    arguments = ["runbook/", "--inventory", str(lab.inventory_path)]
    if lab.record.spec.topology == "kubeadm":
        # The emptied first node may have elected the survivor. That quorum is forced only with this flag.
        arguments += ["--survivor", survivor.name]
    if lab.record.spec.has_own_etcd:  # to try an untested version is the purpose of such a rehearsal
        arguments.append("--allow-untested-version")
    say(f"\n$ pytest {' '.join(arguments)}")
    code = watch(witness, arguments, lambda: _run([sys.executable, "-m", "pytest", *arguments]))
    if code != 0:
        say(f"\nThe runbook ended with exit code {code}: see its last lines above.")
        return code

    wrong = writer.differences(lab)
    for host in lab.hosts:
        wrong += [f"{host.short}: {loss}" for loss in writer.missing(writer.read(record), writer.read_all(lab, host))]
    if wrong:
        raise LabError("the members differ or lack acknowledged writes:\n  " + "\n  ".join(wrong[:50]))
    if wrong := api_writer.faults(lab, objects):
        raise LabError("Kubernetes has not recovered:\n  " + "\n  ".join(wrong[:50]))
    say(
        f"\nAll three members are back with identical data. None of the {len(acknowledged)} acknowledged writes is "
        "missing."
    )
    if objects:
        say(f"Every API server is ready, accepts a write, and lists the {len(objects)} acknowledged ConfigMaps.")
    say("The `report` line above has the path of the audit report. Open it in a browser.")
    return 0


def _write_objects(lab: Lab, lost: list[Host], say: Callable[[str], None]) -> api_writer.Objects:
    """Create ConfigMaps and return them. With stacked etcd, `lost` lose power under this load."""
    host = lab.record.control_planes[-1]
    with api_writer.load(lab, host, OBJECTS) as objects:
        if host in lab.hosts:  # its API server uses only its own member, the survivor
            lab.power_off(*lost)
    if host not in lab.hosts:  # any member may have acknowledged these writes, so let the survivor catch up
        wait.until(lambda: not writer.differences(lab), "every member has the ConfigMaps", within=30)
    say(f"{len(objects)} ConfigMaps were created through the API server on {host.short}.")
    return objects
