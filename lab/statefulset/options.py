"""The choices with which a StatefulSet is deployed, and the names and paths that follow from them."""

from dataclasses import dataclass

from lab.client import ROOT
from lab.errors import LabError

FLAVOURS = ("plain", "bitnami-old", "bitnami-new")
PASSWORD = ROOT.password


@dataclass(frozen=True, slots=True)
class Layout:
    """Where a flavour keeps things. `data` and `wal` are relative to the volume, which is mounted at `mount`."""

    service: str
    mount: str
    data: str
    wal: str
    certificates: str


PLAIN = Layout("etcd", "/data", ".", "wal", "/tls")
BITNAMI = Layout("etcd-headless", "/bitnami/etcd", "data", "data/member/wal", "/opt/bitnami/etcd/certs/client")


@dataclass(frozen=True, slots=True)
class Options:
    """How to deploy etcd.

    Attributes:
        members: the number of replicas.
        flavour: `plain` has an image without a shell, and a separate WAL directory. `bitnami-old` is a fake of
            Bitnami's image and chart up to version 10, and `bitnami-new` from version 11.
        password: enable authentication. Root's password is PASSWORD, which the pods get from a Secret.
        tls: require mutual TLS of clients and peers.
        policy: the pod management policy.
        nodes: the node of each member, such as `("cp-0", "cp-0", "node-0")`. By default the scheduler chooses.
        past: the cluster has a past, which `lab.past` describes. That turns on `password` and `tls`.
    """

    members: int = 3
    flavour: str = "plain"
    password: bool = False
    tls: bool = False
    policy: str = "Parallel"
    nodes: tuple[str, ...] = ()
    past: bool = False

    def __post_init__(self) -> None:
        """Raise LabError for options that cannot be deployed."""
        if self.past:
            object.__setattr__(self, "password", True)
            object.__setattr__(self, "tls", True)
        if self.flavour not in FLAVOURS:
            raise LabError(f"flavour {self.flavour!r}: must be one of {', '.join(FLAVOURS)}")
        if self.nodes and len(self.nodes) != self.members:
            raise LabError(f"nodes {self.nodes}: name one node for each of the {self.members} members")

    @property
    def layout(self) -> Layout:
        """The names and paths of this flavour."""
        return PLAIN if self.flavour == "plain" else BITNAMI

    @property
    def scheme(self) -> str:
        """The scheme of the client and peer URLs."""
        return "https" if self.tls else "http"

    def domain(self, namespace: str) -> str:
        """Return the full DNS name of the headless Service."""
        return f"{self.layout.service}.{namespace}.svc.cluster.local"
