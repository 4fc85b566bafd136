"""Power control for the hosts of a lab: power loss, boot and reboot."""

from __future__ import annotations

from lab import inotify, machine, provision, wait
from lab.errors import LabError
from lab.hosts import LabHosts
from lab.parallel import in_parallel
from lab.spec import Host


class PoweredHosts(LabHosts):
    """Add power control to `LabHosts`.

    It is a separate class because booting may reprovision a host, and the provisioning modules use `LabHosts`.
    """

    def power_off(self, *hosts: str | Host) -> None:
        """Power loss on all of these at once: no shutdown, no word to the peers."""
        machine.cut_power(self.record, tuple(map(self.host, hosts)))

    def boot(self, *hosts: str | Host, wipe: bool = False, new: bool = False, certificates: bool = True) -> None:
        """Give power to hosts that have none, and wait until sshd answers.

        Args:
            hosts: which.
            wipe: empty etcd's data directory first.
            new: as newly installed machines under the same names (same addresses, keys and certificates).
            certificates: `new` ones without etcd's, and without the CA.
        """
        wanted = list(map(self.host, hosts))
        inotify.require(len(wanted))
        for host in wanted:
            if self.is_on(host):
                raise LabError(f"{host.name} is already switched on")
            if new:
                provision.provision(self.record, host, self.secrets, certificates=certificates)
            elif wipe and host in self.hosts:
                provision.empty_data(self.record, host)
        for host in wanted:
            machine.switch_on(self.record, host)
        in_parallel(lambda host: machine.wait_reachable(self.record, host), wanted)

    def destroy_data(self, host: str | Host) -> None:
        """Destroy the contents of etcd's data directory; the host must be without power."""
        where = self.host(host)
        if self.is_on(where):
            raise LabError(f"{where.name} has power; take it first: its etcd would go on with what it has open")
        provision.empty_data(self.record, where)

    def reboot(self, *hosts: str | Host, within: float = 90) -> None:
        """Clean reboot from inside, all at once; returns when sshd answers again."""
        wanted = list(map(self.host, hosts))
        before = {host: machine.boot_id(self.record, host) for host in wanted}
        for host in wanted:
            self.run(host, "systemctl reboot", check=False)

        def back(host: Host) -> bool:
            try:
                return machine.boot_id(self.record, host) != before[host]
            except (LabError, OSError):
                return False  # between two boots

        def one(host: Host) -> None:
            wait.until(lambda: back(host), f"{host.name} has rebooted", within)
            machine.wait_reachable(self.record, host, within)

        in_parallel(one, wanted)
