"""Say what is left to the operator when hosts leave the cluster: their keys, their data, and the clients that list them."""

from collections.abc import Collection, Iterable, Iterator
from pathlib import PurePosixPath

from requorum.common.parsing.urls import THIS_MACHINE, host_of
from requorum.common.wording import command, lines
from requorum.etcd.tls.certificates import OUTGOING, PAIRS
from requorum.hosts.clients.kubernetes.facts import ControlPlaneHost
from requorum.hosts.diagnosis.endpoints import HostAddresses, host_addresses, uses_own_member
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.pki import ca
from requorum.hosts.launchers.containers.pod_profile import KUBEADM
from requorum.hosts.procedures.members.ca_keys import find_leaving_keys, list_etcd_keys
from requorum.hosts.recovery.roles import Role
from requorum.hosts.recovery.run import Run
from requorum.inventory import Inventory


def list_retirement_tasks(run: Run) -> Iterator[str]:
    """Yield the tasks for all retired hosts. The wipe is last, because it destroys what the other tasks need."""
    retiring = run.current_diagnosis.retiring
    known = host_addresses(run.inventory, run.survey)
    yield describe_endpoints(run)
    yield from list_key_tasks(run, retiring)
    yield _advise_inventory_edit(run.inventory)
    for name in retiring:
        yield _advise_wipe(run.reached[name], str(run.inventory.backup.directory), known)


def list_key_tasks(run: Run, leaving: Collection[str]) -> Iterator[str]:
    """Yield a task for each of these hosts that has a CA's key which no other host has."""
    for keys in find_leaving_keys(leaving, run.all_reached, host_addresses(run.inventory, run.survey)):
        yield f"{keys.host}: {keys.summary} Backups will lack such a key. {keys.copy_advice}"


def describe_endpoints(run: Run) -> str:
    """Return the endpoints that end and those that clients should list, for the plan and for a task."""
    retired = _join_endpoints(run.reached[name] for name in run.current_diagnosis.retiring)
    final = _join_endpoints(run.reached[name] for name in run.hosts(Role.FINAL_MEMBERS))
    return lines(
        "Give the new endpoints to every client that Requorum does not edit, such as Patroni or a load balancer. "
        "A client that lists only retired members cannot reach etcd, at the latest after its next restart.",
        command(f"retired: {retired}"),
        command(f"new:     {final}"),
    )


def _join_endpoints(hosts: Iterable[HostFacts]) -> str:
    endpoints: list[str] = []
    for facts in hosts:
        remote_urls = [url for url in facts.conf.client_urls if host_of(url) not in THIS_MACHINE]
        endpoints += remote_urls or facts.conf.client_urls
    return ",".join(dict.fromkeys(endpoints))


def _advise_inventory_edit(inventory: Inventory) -> str:
    """Return the edits that keep the retired hosts from joining again."""
    entries = [
        f"{host.name} (line {host.line})" for host in inventory.etcd.hosts if host.name in inventory.decisions.retire
    ]
    task = (
        f"Remove {', '.join(entries)} from {inventory.path.name}. Until then, a run without `--retire` adds them again."
    )
    if inventory.ansible_inventory:
        task += " Also update the etcd group of the Ansible inventory."
    return task


def _advise_wipe(facts: HostFacts, backup_directory: str, known: HostAddresses) -> str:
    """Return where a retired host still has the cluster's data and private keys."""
    data = [facts.conf.data_dir]
    if facts.conf.own_wal_dir:
        data.append(facts.conf.own_wal_dir)

    keys = [key.path for key in list_etcd_keys(facts)]
    for pair in (*PAIRS.values(), *OUTGOING.values()):
        if file := facts.certificates.file(pair.key):
            keys += [file.path, file.target or file.path]
    directories = []
    if ca.KEY in keys:
        # openshift-ansible keeps the keys of all members in generated_certs, beside the CA's directory.
        directories.append(PurePosixPath(ca.FOLDER).parent)
    plane = ControlPlaneHost.of(facts)
    if plane and uses_own_member(facts.name, plane, known):
        # The control plane has ended with its member. Its kubeconfigs have keys too.
        directories.append(PurePosixPath(KUBEADM.aside_directory))
        keys += plane.ca_keys

    places = [command(f"data:    {', '.join(data)}")]
    places += _describe_keys(map(PurePosixPath, keys), directories, backup_directory)
    if not facts.machine.backup_remote:  # A share outlasts the host, and may have the backups of others.
        places.append(command(f"backups: Requorum's copies in {backup_directory}"))
    # Some fences are in the data directory. Without one, etcd could bootstrap an empty cluster at the old endpoint.
    advice = "Before you dispose of the host or reuse it, uninstall etcd, save any backup you need, and wipe these:"
    return lines(f"{facts.name}: {advice}", *places)


def _describe_keys(keys: Iterable[PurePosixPath], directories: Iterable[PurePosixPath], backups: str) -> list[str]:
    """Return the lines that cover these keys and directories, and the keys of other members that may lie beside them."""
    paths = list(directories)
    general_directories = {}
    for key in keys:
        if "etcd" in key.parent.parts and not PurePosixPath(backups).is_relative_to(key.parent):
            paths.append(key.parent)
        else:
            # A directory such as /etc/ssl has files that must stay.
            paths.append(key)
            general_directories[key] = key.parent

    outermost = []
    for path in dict.fromkeys(paths):
        if not any(parent in paths for parent in path.parents):
            outermost.append(path)
    to_search = [str(directory) for key, directory in general_directories.items() if key in outermost]

    places = []
    if outermost:
        places.append(command(f"keys:    {', '.join(map(str, outermost))}"))
    if to_search:
        places.append(command(f"         and any other key of this cluster in {', '.join(dict.fromkeys(to_search))}"))
    return places
