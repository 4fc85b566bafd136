"""Derive the resources of Requorum's pods from etcd's. No I/O."""

import math
from copy import deepcopy
from fractions import Fraction

from requorum.statefulset.facts.objects import CONTAINER
from requorum.statefulset.facts.settings import Json

STORAGE = "ephemeral-storage"
_SMALL = {"cpu": "10m", "memory": "16Mi", STORAGE: "16Mi"}
_ENOUGH_TO_READ = {"cpu": "250m", "memory": "256Mi"}
_DECIMAL_EXPONENTS = {"n": -9, "u": -6, "m": -3, "k": 3, "M": 6, "G": 9, "T": 12, "P": 15, "E": 18}
_BINARY_EXPONENTS = {"Ki": 10, "Mi": 20, "Gi": 30, "Ti": 40, "Pi": 50, "Ei": 60}


def parse_quantity(text: str) -> Fraction:
    """Parse a quantity that the API server has returned, such as `500m` or `2Gi`."""
    if text[-2:] in _BINARY_EXPONENTS:
        return Fraction(text[:-2]) * (1 << _BINARY_EXPONENTS[text[-2:]])
    if text[-1] in _DECIMAL_EXPONENTS:
        return Fraction(text[:-1]) * Fraction(10) ** _DECIMAL_EXPONENTS[text[-1]]
    return Fraction(text)


def list_choices(etcd: Json, *, runs_etcd: bool) -> list[Json]:
    """Return the resources to try, in order.

    The first has etcd's limits and requests little, so that the pod fits on the node beside its member. The last is
    etcd's own, which every LimitRange that admits etcd admits too.
    """
    own = etcd.get("resources", {})
    limits = _without_devices(own.get("limits", {}))
    requests = limits | _without_devices(own.get("requests", {}))
    if not requests:
        return [{}]
    choices = [{"limits": limits, "requests": _capped(requests, _SMALL)}]
    if not runs_etcd:
        choices.append({"limits": _capped(limits, _ENOUGH_TO_READ), "requests": _capped(requests, _ENOUGH_TO_READ)})
    choices.append({"limits": limits, "requests": requests})
    return choices


def _without_devices(amounts: Json) -> Json:
    return {name: amount for name, amount in amounts.items() if name in _SMALL}


def _capped(amounts: dict[str, str], caps: dict[str, str]) -> Json:
    return {name: min(amount, caps.get(name, amount), key=parse_quantity) for name, amount in amounts.items()}


def with_resources(pod: Json, resources: Json) -> Json:
    """Return one of Requorum's pods with other resources."""
    pod = deepcopy(pod)
    for container in (*pod["spec"]["containers"], *pod["spec"].get("initContainers", ())):
        container["resources"] = resources
    return pod


def with_storage(resources: Json, space: int) -> Json:
    """Return resources that reserve so many bytes of ephemeral storage."""
    storage = {STORAGE: f"{math.ceil(space / (1 << 20))}Mi"}
    return {kind: resources.get(kind, {}) | storage for kind in ("limits", "requests")}


def storage_limit(pod: Json) -> float:
    """Return how many bytes one of Requorum's pods may write outside its claims before it is evicted."""
    [container] = [container for container in pod["spec"]["containers"] if container["name"] == CONTAINER]
    limit = container.get("resources", {}).get("limits", {}).get(STORAGE)
    return float(parse_quantity(limit)) if limit else math.inf
