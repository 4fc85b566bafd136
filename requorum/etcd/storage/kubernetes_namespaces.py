"""Choose the keys that bring a deleted Kubernetes namespace back."""

from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field

from requorum.common import invocation
from requorum.common.problems import Problem
from requorum.common.text import name_some
from requorum.etcd.storage.kubernetes_objects import Owner, is_terminating, possible_containers, read_object
from requorum.etcd.storage.kubernetes_order import CLAIMS, ROOTS, SERVICES, OwnerGraph, split_key
from requorum.etcd.storage.requests import key_text

EVENT = "events"
CONTROLLED = "pods that their controller re-creates if it needs them"
TERMINATING = "objects that were already being deleted"
ORPHAN = "objects whose owner is gone or has a new UID, which the garbage collector would delete"
TAKEN = "Services whose address another Service has now"


@dataclass(frozen=True, slots=True)
class Selection:
    """What to write for a namespace. Nothing may be written if there are refusals."""

    keys: tuple[bytes, ...] = ()
    """Owners come before their dependents. This includes the keys that exist now, which must be left alone."""
    left_out: Mapping[bytes, str] = field(default_factory=dict)
    """The reason for each missing key that is not written."""
    warnings: tuple[Problem, ...] = ()
    refusals: tuple[Problem, ...] = ()


def is_needed(key: bytes, namespaces: Collection[str]) -> bool:
    """Return whether `select_namespace` looks at a key. Of other namespaces, it needs only the Services."""
    resource, namespace, _ = split_key(key)
    return key.startswith(ROOTS) and (not namespace or resource == SERVICES or key_text(namespace) in namespaces)


def select_namespace(
    name: str,
    old: Mapping[bytes, bytes],
    now: Mapping[bytes, bytes],
    prefixes: tuple[bytes, ...] = (),
    keys: Collection[bytes] = (),
) -> Selection:
    """Return what to write, given the old and the present values of at least the keys that `is_needed` accepts.

    The selection is empty if the namespace is not among the old keys. The `keys`, and old keys with one of the
    `prefixes`, are written too, so owners, definitions and volumes among them count as present.
    """
    wanted = name.encode(errors="surrogateescape")
    own = next((key for root in ROOTS if (key := b"%bnamespaces/%b" % (root, wanted)) in old), None)
    if own is None:
        return Selection()
    if is_terminating(now.get(own, b"")):
        summary = f"The namespace {name} is still terminating, so Kubernetes would delete its objects again."
        remedy = f"Wait until it is gone, and rerun. To see what it waits for:\n  kubectl describe namespace {name}"
        return Selection(refusals=(Problem("namespace-terminating", "", summary, remedy),))
    if is_terminating(old[own]):
        summary = f"The namespace {name} was already terminating in the old data, so Kubernetes would delete it again."
        command = invocation.history_command(key_text(own))
        remedy = f"Use a revision or a backup from before its deletion began. This prints that revision:\n  {command}"
        return Selection(refusals=(Problem("namespace-was-terminating", "", summary, remedy),))
    requested = (key for key in old if key.startswith(prefixes) or key in keys)
    returning = {key: old[key] for key in requested if key != own and not split_key(key).namespace}
    return _Namespace(own, old, {**returning, **now}).select()


class _Namespace:
    def __init__(self, own: bytes, old: Mapping[bytes, bytes], now: Mapping[bytes, bytes]) -> None:
        self._own, self._old, self._now = own, old, now
        name = split_key(own).name
        self._graph = OwnerGraph(
            {key: old[key] for key in old if key.startswith(ROOTS) and split_key(key).namespace in (name, b"")}
        )
        self._objects = self._graph.objects
        # OpenShift has cluster-scoped keys such as oauth/clients/NAME, which only their value gives away.
        self._owners = {
            key: self._graph.owners[key]
            for key, stored in self._objects.items()
            if key == own
            or (split_key(key).namespace and (stored is None or stored.namespace or not key.startswith(ROOTS[2])))
        }
        """Every key of the namespace, with the keys of its owners; None for an owner that was not found."""
        services = ((key, read_object(now[key])) for key in now if split_key(key).resource == SERVICES)
        self._holders = {address: key for key, service in services if service for address in service.addresses}
        self._left_out: dict[bytes, str] = {}

    def select(self) -> Selection:
        order = self._graph.owners_first(self._owners)
        for key in order:
            if key not in self._now and (reason := self._reason_to_leave_out(key)):
                self._left_out[key] = reason
        if self._own in self._left_out:
            summary = (
                f"The owner of {key_text(self._own)} is gone or has a new UID, so Kubernetes would delete the namespace "
                f"again. It belonged to {_listed(filter(None, self._owners[self._own]))}."
            )
            remedy = "Bring the owner back with `--undelete-key KEY`, or create the namespace. Then run the same command again."
            return Selection(refusals=(Problem("namespace-owner-gone", "", summary, remedy),))
        keys = tuple(key for key in order if key not in self._left_out)
        return Selection(keys, self._left_out, tuple(self._warnings([key for key in keys if key not in self._now])))

    def _reason_to_leave_out(self, key: bytes) -> str:
        resource, stored = split_key(key).resource, self._objects[key]
        if resource == b"events":
            return EVENT
        if stored is None:
            return ""
        if resource == b"pods" and any(owner.is_controller for owner in stored.owners):
            return CONTROLLED
        if is_terminating(self._old[key]):
            return TERMINATING
        if stored.owners and all(map(self._is_gone, stored.owners, self._owners[key], strict=False)):
            return ORPHAN
        return TAKEN if stored.addresses & self._holders.keys() else ""

    def _is_gone(self, owner: Owner, key: bytes | None) -> bool:
        if key is None:
            return False  # An aggregated API server may store it elsewhere.
        if key not in self._now:
            return key in self._left_out or key not in self._owners
        present = read_object(self._now[key])
        return present is not None and present.uid != owner.uid

    def _warnings(self, written: list[bytes]) -> Iterator[Problem]:
        for key, reason in self._left_out.items():
            if reason == TAKEN and (service := self._objects[key]):
                address = min(service.addresses & self._holders.keys())
                summary = (
                    f"{key_text(key)} is left out, because {key_text(self._holders[address])} has its {address} now."
                )
                remedy = "Create the Service again, or free the address and run the same command again."
                yield Problem("namespace-service-address", "", summary, remedy)
        services = [key for key in written if split_key(key).resource == SERVICES]
        if services := [key for key in services if (stored := self._objects[key]) is None or stored.addresses]:
            summary = (
                "Services get their old cluster IPs and node ports back. A new Service may take the same ones until "
                f"the API server notices that, and a load balancer may get a new address: {_listed(services)}."
            )
            yield Problem("namespace-service-address", "", summary, "Create no Service for the next three minutes.")
        if claims := [key for key in written if split_key(key).resource == CLAIMS]:
            summary = (
                f"A volume's data is not in etcd, and stays lost if it was deleted with its claim: {_listed(claims)}."
            )
            volumes = {
                key_text(split_key(key).name) for key in self._now if split_key(key).resource == b"persistentvolumes"
            }
            if lost := [
                key
                for key in claims
                if (stored := self._objects[key]) and stored.volume and stored.volume not in volumes
            ]:
                summary += f" The PersistentVolume no longer exists for {_listed(lost)}."
            yield Problem("namespace-volume-data", "", summary, "Restore deleted volumes from your storage backups.")
        definitions = {
            definition for key in written for definition in possible_containers(key)[:1] if definition in self._old
        }
        if gone := sorted(key for key in definitions if key not in self._now or is_terminating(self._now[key])):
            summary = f"The API does not serve custom resources whose definition was deleted: {_listed(gone)}."
            remedy = "Install each definition again, or bring it back with `--undelete-key KEY`."
            yield Problem("namespace-definition-gone", "", summary, remedy)
        if unread := [key for key in dict.fromkeys((self._own, *written)) if self._objects[key] is None]:
            summary = (
                "Some values are encrypted or in an unknown format, so Requorum cannot see their owners or whether "
                f"they are being deleted: {_listed(unread)}."
            )
            remedy = "Make sure that the API servers still have the key that encrypted them, or they cannot list that resource."
            yield Problem("namespace-encrypted", "", summary, remedy)


def _listed(keys: Iterable[bytes]) -> str:
    return name_some(list(map(key_text, keys)), 3)
