"""The `Lab` class: build a lab, break it, save and restore its state, and remove it."""

import errno
import os
import shutil
import time
from collections.abc import Callable, Iterable
from functools import partial
from pathlib import Path

from lab import (
    binaries,
    cgroups,
    checksums,
    disks,
    flannel,
    images,
    inotify,
    inventory,
    kubeadm,
    kubernetes,
    kubernetes_programs,
    machine,
    masters,
    network,
    pki,
    prebuilt,
    provision,
    requirements,
    rhel7,
    rootfs,
    runit,
    saved,
    state,
    supervisord,
    wait,
    workloads,
)
from lab.errors import LabError
from lab.parallel import in_parallel
from lab.past import hosts as past_on_hosts
from lab.power import PoweredHosts
from lab.spec import STACKED, WITH_ENGINE, Host, Spec
from lab.state import WHOLE, Record

HOWS = ("dead", "data", "destroyed", "stopped", "masked")


class Lab(PoweredHosts):
    """A set of booted hosts that run etcd. A host is given as a `Host`, or by short or full name.

    `hosts` are the etcd hosts. `machines` also includes the client-only hosts.
    """

    # -- creation and removal ----------------------------------------------------------------------------------------

    @classmethod
    def up(
        cls,
        spec: Spec,
        *,
        packages: tuple[str, ...] = (),
        say: Callable[[str], None] = lambda text: None,
        idle: bool = False,
    ) -> Lab:
        """Build and boot a lab, wait until every member is healthy, and save that state as `whole`.

        A running lab with the same name and spec is reused as it is.

        Args:
            spec: what to build.
            packages: further Debian packages for every host, such as a client of etcd.
            say: receives progress messages, one line at a time.
            idle: do not start etcd, and save no state. The lab must have only etcd hosts, with etcd as a service.

        Raises:
            LabError: this machine cannot run a lab, a lab with another spec has this name, or etcd did not start.
        """
        spec.validate()
        requirements.require()
        directory = state.directory_of(spec.name)
        directory.mkdir(parents=True, exist_ok=True)
        with state.locked(directory / "lock", f"the lab {spec.name!r}", wait=False):
            if (directory / "lab.json").exists():
                lab = cls.attach(spec.name)
                if lab.record.spec == spec and lab.inventory_path.exists() and any(map(lab.is_on, lab.machines)):
                    say(f"the lab {spec.name!r} is already running")
                    return lab
                if any(map(lab.is_on, lab.machines)) and lab.inventory_path.exists():
                    raise LabError(
                        f"a lab called {spec.name!r} exists in another shape; take it down first: "
                        f"python -m lab down --name {spec.name}, or give this one another --name"
                    )
                lab._remove_all()  # left by an interrupted `up`
            with state.forgotten_if_refused(spec.name):
                inotify.require(spec.etcd_hosts + spec.masters + spec.nodes)
                root = _build_root(spec, packages, say)
            with state.locked(state.MACHINE_LOCK, "the list of networks"):
                among = network.KUBERNETES_NETWORKS if spec.kubernetes else network.NETWORKS
                number = network.free_number(state.networks(), prebuilt.networks_of(spec, root, among))
                record = Record(spec=spec, network=number, root=str(root))
                record.save()
                network.bridge_up(record)
            if spec.topology == "statefulset":
                workloads.route_to_pods(record)
            lab = cls(record)
            for host in lab.machines:
                record.disk(host).mkdir(parents=True, exist_ok=True)
                if spec.disk_mib:
                    disks.make(record.disk(host), spec.disk_mib)
            if idle:
                pki.make_all(lab.secrets, lab.machines, spec)
                lab.reinstall_idle()
            elif prebuilt.applies_to(spec) and prebuilt.adopt(record):
                say(f"booting the cluster that was built earlier: {prebuilt.path_of(record)}")
                lab.restore(WHOLE)
            else:
                lab._install(say)
                lab.save(WHOLE)
                if prebuilt.applies_to(spec):
                    prebuilt.keep(record)
            if spec.has_past_on_hosts and not idle:
                past_on_hosts.back_up(lab)
            state.write_atomically(lab.inventory_path, inventory.text(record))
        return lab

    def reinstall_idle(self) -> None:
        """Install the etcd hosts afresh, and boot them without starting etcd."""
        self.power_off(*filter(self.is_on, self.hosts))
        for host in self.hosts:
            provision.provision(self.record, host, self.secrets)
        saved.boot(self, self.hosts, stopped=self.hosts)

    def _install(self, say: Callable[[str], None]) -> None:
        """Provision and boot the hosts of a new lab, and wait until everything on them is ready."""
        record, spec = self.record, self.record.spec
        pki.make_all(self.secrets, self.machines, spec)
        if record.masters:
            masters.make_certificates(self.secrets, record.masters)
        flannel.make_certificates(self.secrets, record.with_flannel)
        for host in self.machines:
            provision.provision(record, host, self.secrets)
        if spec.kubernetes:
            kubeadm.install_images(self)
        say(f"booting {', '.join(host.name for host in self.machines)}")
        for host in self.machines:
            machine.switch_on(record, host)
        in_parallel(lambda host: machine.wait_reachable(record, host), self.machines)
        if spec.topology not in STACKED:
            say("waiting for etcd")
            if spec.topology in WITH_ENGINE:  # wait for the import of the images, and report its failure
                first_boot = f"systemctl start {os.path.basename(images.FIRST_BOOT)} || ! journalctl -n 30 >&2"
                in_parallel(lambda host: self.run(host, first_boot, timeout=180), self.hosts)
            self.wait_healthy()
        if spec.kubernetes:
            kubeadm.create(self, say)
            self.wait_healthy()
        if spec.topology == "statefulset":
            say("adding a pod network, DNS and volumes")
            workloads.install(self)
        if record.masters:
            say("waiting for the masters")
            masters.wait_ready(self)
        if spec.flannel:
            say("waiting for Flannel")
            flannel.begin(self)
        if spec.has_past_on_hosts:
            past_on_hosts.build(self, say)

    @classmethod
    def attach(cls, name: str = "lab") -> Lab:
        """Return the existing lab with this name. Raises LabError if there is none."""
        return cls(state.load(name))

    def down(self) -> None:
        """Remove the lab and everything it created, and nothing else. This works after a crash at any point."""
        with state.locked(self.record.directory / "lock", f"the lab {self.record.spec.name!r}", wait=False):
            self._remove_all()
            shutil.rmtree(self.record.directory)

    def _remove_all(self) -> None:
        # Once our bridge is gone, a lab in another state directory may have been given our network number.
        if not network.is_anothers(self.record):
            machine.cut_power(self.record, self.machines)
            cgroups.remove(cgroups.group_of(self.record.spec.name, self.record.network, ""))
            # Remove the bridge last: it reserves the network number, from which all the names above are derived.
            network.bridge_down(self.record)
        disks.remove_below(self.record.directory)
        for path in self.record.directory.iterdir():
            # Remove the record last: a repeated `down` needs it to find the rest.
            if path.name in ("lock", "lab.json"):
                continue
            if path.is_dir():
                wait.until(partial(_try_remove, path), f"{path} is removed", within=10)
            else:
                path.unlink()
        (self.record.directory / "lab.json").unlink()

    # -- breaking and restoring --------------------------------------------------------------------------------------

    def break_hosts(self, hosts: Iterable[str | Host], how: str, *, reboot_survivor: bool = False) -> None:
        """Break `hosts`, all at once.

        Args:
            hosts: the hosts to act on.
            how: `dead`: power loss, stays off. `data`: power loss, boots with its data. `destroyed`: power loss, data
                directory emptied, boots. `stopped`: etcd's unit stopped, or its manifest parked. `masked`: stopped and masked.
                In a lab with a past, etcd stays stopped on a destroyed majority.
            reboot_survivor: the other hosts lose power as well, at the same instant, and boot with their data.
        """
        if how not in HOWS:
            raise LabError(f"--how {how!r}: one of {', '.join(HOWS)}")
        broken = list(map(self.host, hosts))
        others = [host for host in self.hosts if host not in broken and self.is_on(host)] if reboot_survivor else []
        if how in ("stopped", "masked"):
            lines = {}
            for host in broken:
                runtime = self.runtime_of(host)
                if how == "masked" and not runtime.mask:
                    raise LabError(f"--how masked: {runtime.what} cannot be masked on {host.short}")
                lines[host] = runtime.stop + (f" && {runtime.mask}" if how == "masked" else "")
            in_parallel(lambda host: self.run(host, lines[host]), broken)
            self.power_off(*others)
            self.boot(*others)
            return
        self.power_off(*broken, *others)
        if others:
            self.boot(*others)
            # Emptied hosts that boot while no survivor is listening bootstrap a new cluster with the same IDs.
            self.wait_peers_listen(others)
        if how == "destroyed":
            for host in broken:
                self.destroy_data(host)
        if how != "dead":
            # An earlier recovery has set initial-cluster-state to `existing`, with which an emptied majority would rejoin.
            is_held = how == "destroyed" and self.record.spec.past and len(broken) > len(self.hosts) // 2
            saved.boot(self, broken, stopped=broken if is_held else ())

    def heal(self) -> None:
        """Bring all members back: with their present data if that suffices, else by restoring the state after `up`."""
        off = [host for host in self.machines if not self.is_on(host)]
        self.boot(*off)
        in_parallel(lambda host: self.run(host, self.runtime_of(host).start), self.hosts)
        if any(condition.empty for condition in in_parallel(lambda host: saved.look(self, host), self.hosts)):
            self.restore(WHOLE)
            return
        try:
            self.wait_healthy(within=20)
            kubernetes.wait_ready(self, within=60)
        except LabError:
            self.restore(WHOLE)

    def save(self, name: str) -> None:
        """Save the state of all hosts as `name`, replacing any state of that name."""
        saved.save(self, name)

    def restore(self, name: str) -> float:
        """Restore a saved state, boot the hosts that were on in it, and return the seconds that this took."""
        started = time.monotonic()
        saved.restore(self, name)
        return time.monotonic() - started

    def checksums(self) -> dict[str, dict[str, str]]:
        """Return a fingerprint of every host, by name. See `lab.checksums` for what it covers and how to compare it."""
        return checksums.of_lab(self)

    def ssh_command(self, host: str | Host, command: Iterable[str] = ()) -> list[str]:
        """Return the ssh command line that an operator would type, with the lab's key and known hosts."""
        spec, where = self.record.spec, self.host(host)
        options = ["-o", f"UserKnownHostsFile={self.secrets / 'known_hosts'}", "-o", "StrictHostKeyChecking=yes"]
        options += ["-o", "IdentitiesOnly=yes", "-i", str(self.secrets / "id_ed25519"), "-p", str(spec.ssh_port)]
        return ["ssh", "-F", os.devnull, *options, f"{spec.user}@{where.address}", *command]

    def fill_disk(self, host: str | Host) -> None:
        """Use up the free space on the host's disk. The lab must have been built with `Spec.disk_mib`."""
        disks.fill(self.record.disk(self.host(host)))

    def make_room(self, host: str | Host) -> None:
        """Free the space that `fill_disk` used."""
        disks.make_room(self.record.disk(self.host(host)))

    def data_directory(self, host: str | Host) -> Path:
        """Return the path on this machine of a host's etcd data directory. Use it while the host is powered off."""
        where = self.host(host)
        return self.record.upper(where) / self.record.spec.data_dir_of(where).strip("/")


def _build_root(spec: Spec, packages: tuple[str, ...], say: Callable[[str], None]) -> Path:
    """Build what all labs of this kind share, unless it exists, and return the root file system."""
    topology = "kubeadm" if spec.kubernetes else spec.topology
    if topology == "supervisord":
        topology = "external"
        packages = (*packages, supervisord.PACKAGE, runit.PACKAGE)
    wanted = (spec.release, topology, spec.has_standins, binaries.directory(spec.etcd), packages)
    if spec.kubernetes and not kubernetes_programs.path_of(rootfs.path_of(*wanted), spec.kubernetes).is_dir():
        requirements.require_for_kubernetes(spec.kubernetes)
    if spec.rhel7:
        say(f"RHEL 7's OpenSSL and sed: {rhel7.programs()}")
    say(f"root file system ({spec.release}): {rootfs.path_of(*wanted)}")
    root = rootfs.build(*wanted)
    if spec.kubernetes:
        say(f"Kubernetes {spec.kubernetes}: {kubernetes_programs.path_of(root, spec.kubernetes)}")
        kubernetes_programs.build(root, spec.kubernetes)
    return root


def _try_remove(directory: Path) -> bool:
    """Try to remove a directory. Return False if it was written to meanwhile, as by the child of a killed command."""
    try:
        shutil.rmtree(directory)
    except OSError as error:
        if error.errno not in (errno.ENOTEMPTY, errno.ENOENT):
            raise
    return not directory.exists()
