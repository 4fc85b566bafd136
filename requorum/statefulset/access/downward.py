"""Give one of Requorum's pods the values that the downward API gives a member. No I/O.

The pod has another name, other labels, other containers and other resources. A reference to those would have a
different value, or keep the pod from starting.
"""

import json
import math
import re
from collections.abc import Iterator
from copy import deepcopy

from requorum.statefulset.access.resources import parse_quantity
from requorum.statefulset.facts.objects import CONTAINER, find_etcd_container
from requorum.statefulset.facts.settings import Json

_METADATA = re.compile(r"metadata\.(labels|annotations)(?:\['(.+)'\])?")


def with_values_of(member: Json, pod: Json) -> Json:
    """Return `pod` with the values of the pod `member` in its variables and its downward API volumes."""
    pod = deepcopy(pod)
    for variable in pod["spec"]["containers"][0].get("env", ()):
        value = _resolve(variable.get("valueFrom", {}), member)
        if value is None:
            _redirect(variable.get("valueFrom", {}))
        else:
            del variable["valueFrom"]
            variable["value"] = value.replace("$", "$$")  # Kubernetes would expand $(NAME).

    # A file cannot have a literal value, so an annotation holds it.
    for number, file in enumerate(_list_files(pod)):
        value = _resolve(file, member)
        if value is None:
            _redirect(file)
        else:
            annotation = f"requorum/file-{number}"
            pod["metadata"]["annotations"][annotation] = value
            file.pop("resourceFieldRef", None)
            file["fieldRef"] = {"fieldPath": f"metadata.annotations['{annotation}']"}
    return pod


def _list_files(pod: Json) -> Iterator[Json]:
    for volume in pod["spec"]["volumes"]:
        for source in (volume, *volume.get("projected", {}).get("sources", ())):
            yield from source.get("downwardAPI", {}).get("items", ())


def _redirect(source: Json) -> None:
    if "resourceFieldRef" in source:
        source["resourceFieldRef"]["containerName"] = CONTAINER


def _resolve(source: Json, member: Json) -> str | None:
    """Return None if the value is left to the kubelet."""
    if "resourceFieldRef" in source:
        return _resolve_resource(source["resourceFieldRef"], member["spec"])
    path = source.get("fieldRef", {}).get("fieldPath", "")
    if path == "metadata.name":
        return str(member["metadata"]["name"])
    reference = _METADATA.fullmatch(path)
    if reference is None:
        return None
    values = member["metadata"].get(reference[1], {})
    if reference[2]:
        return str(values.get(reference[2], ""))
    return "\n".join(f"{key}={json.dumps(values[key], ensure_ascii=False)}" for key in sorted(values))


def _resolve_resource(reference: Json, spec: Json) -> str | None:
    containers = {container["name"]: container for container in (*spec["containers"], *spec.get("initContainers", ()))}
    container = containers.get(reference.get("containerName")) or find_etcd_container(spec)
    resources = container.get("resources", {})
    kind, _, name = reference["resource"].partition(".")
    amount = resources.get(kind, {}).get(name) or resources.get("limits", {}).get(name)
    if amount is None:
        return None  # The namespace's default or the node's capacity applies to both pods.
    divisor = parse_quantity(reference.get("divisor", "1")) or 1
    return str(math.ceil(parse_quantity(amount) / divisor))
