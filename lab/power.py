"""Power control for the hosts of a lab: power loss, boot and reboot."""

from lab import inotify, machine, provision, wait
from lab.errors import LabError
from lab.hosts import LabHosts
from lab.parallel import in_parallel
from lab.spec import Host

# Pods outlive containerd, and the lab's sandbox process ignores SIGTERM. systemd would wait 90 seconds to kill it.
_SHORT_SHUTDOWN = (
    "mkdir -p /run/systemd/system.conf.d && "
    r"printf '[Manager]\nDefaultTimeoutStopSec=5s\n' > /run/systemd/system.conf.d/lab.conf && systemctl daemon-reload"
)


class PoweredHosts(LabHosts):
    """Add power control to `LabHosts`.

    It is a separate class because booting may reprovision a host, and the provisioning modules use `LabHosts`.
    """

    def power_off(self, *hosts: str | Host) -> None:
        """Cut the power of these hosts at once, without a shutdown or any notice to their peers."""
        machine.cut_power(self.record, tuple(map(self.host, hosts)))

    def boot(self, *hosts: str | Host, wipe: bool = False, new: bool = False, certificates: bool = True) -> None:
        """Power on hosts that are off, and wait until sshd responds.

        Args:
            hosts: the hosts to act on.
            wipe: empty etcd's data directory first.
            new: reprovision them first, with the same names, addresses, keys and certificates.
            certificates: if false, `new` hosts get neither etcd's certificates nor the CA.
        """
        wanted = list(map(self.host, hosts))
        inotify.require(len(wanted))
        for host in wanted:
            if self.is_on(host):
                raise LabError(f"{host.name} is already switched on")
            if new:
                provision.reprovision(self.record, host, self.secrets, certificates=certificates)
            elif wipe and host in self.hosts:
                provision.empty_data(self.record, host)
        for host in wanted:
            machine.switch_on(self.record, host)
        in_parallel(lambda host: machine.wait_reachable(self.record, host), wanted)

    def destroy_data(self, host: str | Host) -> None:
        """Empty etcd's data directory. The host must be powered off."""
        where = self.host(host)
        if self.is_on(where):
            raise LabError(f"{where.name} has power; take it first: a running etcd would keep using its open files")
        provision.empty_data(self.record, where)

    def reboot(self, *hosts: str | Host, within: float = 90) -> None:
        """Reboot the hosts cleanly, all at once, and wait until sshd responds again."""
        wanted = list(map(self.host, hosts))
        before = {host: machine.boot_id(self.record, host) for host in wanted}
        for host in wanted:
            if host in self.record.kubelets:
                self.run(host, _SHORT_SHUTDOWN)
            self.run(host, "systemctl reboot", check=False)

        def back(host: Host) -> bool:
            try:
                return machine.boot_id(self.record, host) != before[host]
            except LabError, OSError:
                return False  # between two boots

        def wait_for_host(host: Host) -> None:
            wait.until(lambda: back(host), f"{host.name} has rebooted", within)
            machine.wait_reachable(self.record, host, within)

        in_parallel(wait_for_host, wanted)
