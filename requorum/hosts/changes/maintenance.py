"""The base class of the changes that only ask a host's member for maintenance."""

from abc import abstractmethod
from dataclasses import dataclass, field

from requorum.etcd.api.client import EtcdClient
from requorum.hosts.changes.etcd_client import HostClient
from requorum.remote import Remote
from requorum.run.change import Change


@dataclass(frozen=True)
class Maintenance(Change[Remote]):
    patience: int = field(repr=False)
    """The seconds that each request may take."""

    @abstractmethod
    def request(self, client: EtcdClient) -> None: ...

    def do(self, remote: Remote) -> bool:
        self.request(HostClient(remote))
        return True

    @property
    def seconds(self) -> float:
        return 2 * self.patience
