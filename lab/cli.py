"""The lab's command line."""

import argparse
import os
import sys
import time
from pathlib import Path

from lab import (
    example,
    inotify,
    inventory,
    kubernetes,
    layouts,
    machine,
    rehearse,
    requirements,
    saved,
    spec,
    state,
    writer,
)
from lab.cluster import HOWS, Lab
from lab.drawn.run import rehearse_seeds
from lab.drawn.situation import parse_seeds
from lab.errors import LabError
from lab.spec import Host, Spec
from lab.statefulset import demo


def _print(text: str) -> None:
    print(text, flush=True)


def _up(arguments: argparse.Namespace) -> None:
    started = time.monotonic()
    wanted = Spec(
        name=arguments.name,
        members=arguments.members,
        user=arguments.user,
        ssh_port=arguments.ssh_port,
        data_dir=arguments.data_dir,
        etcd_names=arguments.etcd_names,
        quoted=arguments.quoted,
        exec_start=arguments.exec_start,
        topology=arguments.topology,
        release=arguments.release,
        disk_mib=arguments.disk_mib,
        flannel=arguments.flannel,
        masters=arguments.masters,
        nodes=arguments.nodes,
        etcd=_custom_etcd(arguments),
        layout=arguments.layout,
        kubernetes=arguments.kubernetes,
        rhel7=arguments.rhel7,
        past=arguments.past,
    )
    lab = Lab.up(wanted, say=_print)
    if wanted.topology == "statefulset":
        etcd = demo.provide(lab)
        _print(f"up after {time.monotonic() - started:.1f} s")
        _print(demo.describe_access(etcd))
        return
    if arguments.ask:
        state.write_atomically(lab.inventory_path, inventory.text(lab.record, confirm=True))
    _print(
        f"{len(lab.machines)} host{'s' if len(lab.machines) > 1 else ''} up after {time.monotonic() - started:.1f} s"
    )
    _print(f"inventory: {lab.inventory_path}")


def _attach_to_hosts(name: str, action: str) -> Lab:
    """Return the lab for an action on etcd hosts. Under a StatefulSet, it would hit the etcd of Kubernetes itself."""
    lab = Lab.attach(name)
    if lab.record.spec.topology == "statefulset":
        raise LabError(
            f"`{action}` applies to etcd on hosts, and the lab {name!r} runs it in a StatefulSet. Use kubectl:\n"
            f"  python -m lab kubectl --name {name} cp-0 get pods -n {demo.NAMESPACE}"
        )
    return lab


def _kubectl(arguments: argparse.Namespace) -> int:
    lab = Lab.attach(arguments.name)
    if lab.host(arguments.host) not in lab.record.kubelets:
        raise LabError(f"{arguments.host} runs no Kubernetes; build the lab with --topology kubeadm")
    done = kubernetes.kubectl(lab, arguments.host, *arguments.arguments, check=False)
    sys.stdout.write(done.stdout)
    sys.stderr.write(done.stderr)
    return done.returncode


def _custom_etcd(arguments: argparse.Namespace) -> str:
    wanted: str = arguments.etcd
    return os.path.abspath(wanted) if Spec(etcd=wanted).has_own_etcd else wanted


def _status(arguments: argparse.Namespace) -> None:
    if reason := requirements.forbidden():
        raise LabError(reason)
    names = state.all_names()
    if not names:
        _print("no lab exists; run: python -m lab up")
    for name in names:
        try:
            lab = Lab.attach(name)
        except LabError as error:
            _print(f"lab {name}: {error}")
            continue
        if lab.record.spec.topology == "statefulset":
            _print(f"lab {name}: kubectl and kubeconfigs in {lab.record.directory / 'namespaces'}")
        else:
            _print(f"lab {name}: inventory {lab.inventory_path}; saved states: {', '.join(saved.names(lab)) or 'none'}")
        for host in lab.machines:
            _print(f"  {host.name}  {host.address}  {_describe_host(lab, host)}")


def _describe_host(lab: Lab, host: Host) -> str:
    """Describe one host for `status`. Another process may power it off or remove its lab meanwhile."""
    if lab.is_on(host):
        api = ""
        if host in lab.record.control_planes and (lab.secrets / kubernetes.CREDENTIALS / "admin.key").exists():
            api = "; API server ready" if kubernetes.ready(lab, host) else "; API server not ready"
        if lab.record.spec.topology == "statefulset":
            return f"on; Kubernetes node{api}"
        if host not in lab.hosts:
            return f"on; client-only host{api}"
        try:
            shown = lab.run(host, lab.runtime_of(host).state, check=False)
        except LabError as error:
            if machine.init_pid(lab.record, host) is not None:
                return f"on; {error}"
            if lab.is_on(host):
                return "powering on or off"
        else:
            unit = "/".join(shown.stdout.split()) or "unknown"
            answers = "serves linearizable reads" if lab.healthy(host) else "does not serve linearizable reads"
            return f"on; {lab.runtime_of(host).what} {unit}; {answers}{api}"
    since = machine.last_power(lab.record, host)
    return "without power" + (f" ({since})" if since else "")


def _ssh(arguments: argparse.Namespace) -> None:
    command = Lab.attach(arguments.name).ssh_command(arguments.host, arguments.command)
    os.execvp(command[0], command)


def _break(arguments: argparse.Namespace) -> None:
    hosts = [name for name in arguments.hosts.split(",") if name]
    lab = _attach_to_hosts(arguments.name, "break")
    lab.break_hosts(hosts, arguments.how, reboot_survivor=arguments.reboot_survivor)
    _print(f"{', '.join(hosts)}: {arguments.how}")


def _heal(arguments: argparse.Namespace) -> None:
    _attach_to_hosts(arguments.name, "heal").heal()
    _print("every member serves linearizable reads")


def _save(arguments: argparse.Namespace) -> None:
    _attach_to_hosts(arguments.name, "save").save(arguments.state)
    _print(f"saved as {arguments.state}")


def _restore(arguments: argparse.Namespace) -> None:
    seconds = _attach_to_hosts(arguments.name, "restore").restore(arguments.state)
    _print(f"{arguments.state} restored in {seconds:.1f} s")


def _boot(arguments: argparse.Namespace) -> None:
    if arguments.wipe or arguments.new:
        _attach_to_hosts(arguments.name, "boot --wipe" if arguments.wipe else "boot --new")
    with_certificates = not arguments.no_certificates
    Lab.attach(arguments.name).boot(
        arguments.host, wipe=arguments.wipe, new=arguments.new, certificates=with_certificates
    )
    _print(f"{arguments.host} is up")


def _down(arguments: argparse.Namespace) -> None:
    if state.forget_unmade(arguments.name):
        _print(f"the lab {arguments.name!r} had not created anything yet")
        return
    Lab.attach(arguments.name).down()
    _print(f"the lab {arguments.name!r} is gone")


def _write(arguments: argparse.Namespace) -> None:
    lab = _attach_to_hosts(arguments.name, "write")
    client = writer.Writer(lab, arguments.record)
    done = client.write(arguments.count)
    client.close()
    acknowledged = sum(write.revision is not None for write in done)
    _print(f"{acknowledged} of {len(done)} writes acknowledged; recorded in {arguments.record}")


def _compare(arguments: argparse.Namespace) -> None:
    lab = _attach_to_hosts(arguments.name, "compare")
    on = [host for host in lab.hosts if lab.is_on(host)]
    wrong = writer.differences(lab, on)
    if arguments.record is not None:
        for host in on:
            lost = writer.missing(writer.read(arguments.record), writer.read_all(lab, host))
            wrong += [f"{host.short}: {loss}" for loss in lost]
    if wrong:
        raise LabError("the members differ or lack acknowledged writes:\n  " + "\n  ".join(wrong[:50]))
    _print(f"equal data on {len(on)} members" + ("; no acknowledged write is missing" if arguments.record else ""))


def _check(arguments: argparse.Namespace) -> None:
    if arguments.before_install:
        requirements.require_possible()
        return
    requirements.require()
    inotify.require(Spec().members)
    _print("a lab can run here")


def _install(arguments: argparse.Namespace) -> None:
    packages = requirements.install()
    _print(f"installed: {', '.join(packages)}" if packages else "nothing is missing")


def _rehearse(arguments: argparse.Namespace) -> int:
    wanted = Spec(
        name=arguments.name,
        etcd=_custom_etcd(arguments),
        layout=arguments.layout,
        topology=arguments.topology,
        masters=arguments.masters,
        kubernetes=arguments.kubernetes,
        rhel7=arguments.rhel7,
        past=arguments.past,
    )
    if arguments.random is None:
        if arguments.keep:
            raise LabError("--keep applies only to --random")
        return rehearse.rehearse(wanted, _print)
    if wanted != Spec(name=wanted.name, past=wanted.past):
        raise LabError("--random draws the lab from the seed, so it takes only --name, --past and --keep")
    seeds = parse_seeds(arguments.random)
    reports = rehearse.PROJECT / "reports/random"
    return rehearse_seeds(seeds, wanted.name, reports, _print, keep=arguments.keep, past=wanted.past)


def _example(arguments: argparse.Namespace) -> None:
    example.record(example.DIRECTORY, _print)


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="python -m lab", description="Build and break local etcd clusters to rehearse a recovery."
    )
    commands = parser.add_subparsers(required=True, metavar="COMMAND")

    def command(name: str, handler: object, text: str, *, takes_name: bool = True) -> argparse.ArgumentParser:
        added = commands.add_parser(name, help=text, description=text)
        added.set_defaults(handler=handler)
        if takes_name:
            added.add_argument("--name", default="lab", help="name of the lab and of its cluster (default: lab)")
        return added

    up = command("up", _up, "build and boot a lab")
    up.add_argument("--members", type=int, default=3, choices=spec.MEMBERS)
    up.add_argument("--user", default="root", choices=spec.USERS, help="SSH user; ops has sudo and disables root login")
    up.add_argument("--ask", action="store_true", help="write an inventory with which a recovery asks for confirmation")
    up.add_argument("--ssh-port", type=int, default=22)
    up.add_argument("--data-dir", default="/var/lib/etcd")
    up.add_argument(
        "--etcd-names",
        default="host",
        choices=spec.ETCD_NAMES,
        help="ETCD_NAME is the full host name, its first label, or m0, m1 and so on",
    )
    layout = "how etcd is installed and configured; with mixed, the hosts differ (default: openshift)"
    up.add_argument("--layout", default=layouts.DEFAULT, choices=layouts.NAMES, help=layout)
    up.add_argument("--quoted", action="store_true", help="put the values in etcd.conf in double quotes")
    up.add_argument("--exec-start", default="bash", choices=spec.EXEC_STARTS, help="form of the unit's ExecStart")
    up.add_argument("--topology", default="external", choices=spec.TOPOLOGIES, help="where etcd runs")
    etcd = "Debian release, which determines the etcd version: bullseye 3.3, bookworm 3.4 (default), trixie 3.5; "
    etcd += "with Kubernetes, Compose, Podman or docker-run always trixie"
    up.add_argument("--release", default="bookworm", choices=spec.RELEASES, help=etcd)
    own = (
        f"etcd to use instead of the release's: {' or '.join(spec.FETCHED_VERSIONS)}, which is fetched, "
        "or a directory with your own etcd, etcdctl and, from 3.5 on, etcdutl"
    )
    up.add_argument("--etcd", default="", metavar="VERSION|DIRECTORY", help=own)
    up.add_argument("--disk-mib", type=int, default=0, help="size of each host's disk; 0 shares this machine's disk")
    up.add_argument(
        "--flannel", action="store_true", help="run a fake flanneld on the client-only hosts, or else on every host"
    )
    separate = "number of separate masters: OpenShift fakes or, with --kubernetes, real control plane hosts"
    up.add_argument("--masters", type=int, default=0, help=separate)
    version = (
        f"version for --topology kubeadm or statefulset (default: {spec.KUBERNETES_VERSIONS[-1]}) or for --masters"
    )
    up.add_argument("--kubernetes", default="", choices=spec.KUBERNETES_VERSIONS, help=version)
    nodes = "number of hosts that run only Flannel or, with --topology statefulset, of further Kubernetes nodes"
    up.add_argument("--nodes", type=int, default=0, help=nodes)
    rhel7 = "hosts behave as RHEL 7 does: etcd 3.2, the RPM's unit, OpenSSL 1.0.2k, sed 4.2.2 and a fake of systemd 219"
    up.add_argument("--rhel7", action="store_true", help=rhel7)
    past = (
        "give the cluster a past: an intermediate CA, users, leases, purged WALs, a compaction, an earlier recovery, "
        "backups, and another application's etcd on its hosts"
    )
    up.add_argument("--past", action="store_true", help=past)
    command("status", _status, "show all labs on this machine", takes_name=False)
    ssh = command("ssh", _ssh, "log in to a host, or run a command there")
    ssh.add_argument("host")
    ssh.add_argument("command", nargs=argparse.REMAINDER)
    kubectl = command("kubectl", _kubectl, "run kubectl on a control plane host, against its own API server")
    kubectl.add_argument("host")
    kubectl.add_argument("arguments", nargs=argparse.REMAINDER)
    broken = command("break", _break, "break hosts, abruptly and all at once")
    broken.add_argument("--hosts", required=True, help="comma-separated, for example etcd-1,etcd-2")
    broken.add_argument(
        "--how",
        required=True,
        choices=HOWS,
        help="dead: power loss, stays off; data: power loss, boots with its data; destroyed: power loss, boots "
        "without data; stopped: etcd is stopped; masked: etcd is stopped and masked",
    )
    broken.add_argument("--reboot-survivor", action="store_true", help="the other hosts lose power too, and boot again")
    command("heal", _heal, "bring all members back, restoring the initial state if necessary")
    command("save", _save, "save the state of all hosts").add_argument("state")
    command("restore", _restore, "restore a saved state").add_argument("state")
    boot = command("boot", _boot, "power on a host")
    boot.add_argument("host")
    boot.add_argument("--wipe", action="store_true", help="with an empty data directory")
    boot.add_argument("--new", action="store_true", help="as a newly installed host under the same name")
    boot.add_argument(
        "--no-certificates", action="store_true", help="with --new: without etcd's certificates and the CA"
    )
    write = command("write", _write, "write keys and record every acknowledgement")
    write.add_argument("--count", type=int, default=200)
    write.add_argument("record", type=Path, help="JSON-lines file, appended to")
    compare = command("compare", _compare, "compare the members key by key, and with the acknowledgements")
    compare.add_argument("record", type=Path, nargs="?", help="what `write` recorded")
    command("down", _down, "remove a lab and everything it created")
    text = "build a lab, break its quorum, run the runbook, compare the data, take the lab down"
    rehearsal = command("rehearse", _rehearse, text, takes_name=False)
    rehearsal.add_argument(
        "--name", default=rehearse.NAME, help=f"name of the temporary lab (default: {rehearse.NAME})"
    )
    rehearsal.add_argument("--etcd", default="", metavar="VERSION|DIRECTORY", help=own)
    rehearsal.add_argument("--layout", default=layouts.DEFAULT, choices=layouts.NAMES, help=layout)
    rehearsal.add_argument("--topology", default="external", choices=spec.TOPOLOGIES, help="where etcd runs")
    rehearsal.add_argument("--masters", type=int, default=0, help=separate)
    rehearsal.add_argument("--kubernetes", default="", choices=spec.KUBERNETES_VERSIONS, help=version)
    rehearsal.add_argument("--rhel7", action="store_true", help=rhel7)
    rehearsal.add_argument("--past", action="store_true", help=past)
    rehearsal.add_argument(
        "--random", metavar="SEEDS", help="draw the cluster and its faults from seeds: 7, 1-60 or 3,10-12"
    )
    rehearsal.add_argument("--keep", action="store_true", help="with --random: stop at a failure and leave its lab up")
    check = command("check", _check, "check whether a lab can run on this machine", takes_name=False)
    check.add_argument("--before-install", action="store_true", help="check only what no installation can change")
    command("install", _install, "install the Debian packages a lab needs", takes_name=False)
    command("example", _example, "record the recovery and the damaged data in examples/ again", takes_name=False)
    return parser


def main(words: list[str]) -> int:
    """Run one command and return its exit code: 0 on success, 1 on failure, 2 for a usage error, 130 if interrupted.

    `rehearse` returns the runbook's exit code if that is not 0.
    """
    arguments = _parser().parse_args(words)
    code: int | None = None
    try:
        code = arguments.handler(arguments)
    except LabError as error:
        print(f"lab: {error}", file=sys.stderr)
        return 1
    except PermissionError as error:
        if not (reason := requirements.forbidden()):
            raise
        print(f"lab: {reason} ({error.filename}: {error.strerror})", file=sys.stderr)
        return 1
    except KeyboardInterrupt:
        if arguments.handler in (_rehearse, _example):
            print("lab: interrupted; the rehearsal's lab was removed", file=sys.stderr)
        else:
            print(
                "lab: interrupted; nothing was cleaned up. To remove the lab, run: python -m lab down", file=sys.stderr
            )
        return 130
    return code or 0
