"""The values of a benchmark's keys. How well they compress decides what a slow link costs."""

import argparse
import json
import math
import random
import uuid
from collections.abc import Callable, Iterator
from itertools import islice

VALUE_BYTES = 3000


def random_value(number: int) -> bytes:
    """Return a value that does not compress, like one that is encrypted."""
    return random.Random(number).randbytes(VALUE_BYTES)


def hexadecimal_value(number: int) -> bytes:
    """Return a value that compresses to about a half."""
    return random.Random(number).randbytes(VALUE_BYTES // 2).hex().encode()


def small_value(number: int) -> bytes:
    """Return a value of 16 bytes."""
    return b"%016d" % number


def object_value(number: int) -> bytes:
    """Return the beginning of a made-up pod. As in Kubernetes, the pods of one owner differ in a few fields."""
    chance = random.Random(number)
    owner = random.Random(f"owner {number // 20}")
    application = f"service-{owner.getrandbits(24):06x}"
    digest = f"sha256:{owner.getrandbits(256):064x}"
    started = f"2026-{chance.randint(1, 12):02}-{chance.randint(1, 28):02}T{chance.randint(0, 23):02}:00:00Z"
    variables = [f"SETTING_{owner.getrandbits(16):04X}" for _ in range(12)]
    metadata = {
        "name": f"{application}-{chance.getrandbits(40):010x}",
        "namespace": f"team-{owner.randrange(40)}",
        "uid": str(uuid.UUID(int=chance.getrandbits(128))),
        "creationTimestamp": started,
        "labels": {"app.kubernetes.io/name": application, "pod-template-hash": f"{owner.getrandbits(40):010x}"},
        "ownerReferences": [{"kind": "ReplicaSet", "uid": str(uuid.UUID(int=owner.getrandbits(128)))}],
    }
    container = {
        "name": application,
        "image": f"registry.example.com/{application}@{digest}",
        "env": [{"name": name, "value": str(owner.getrandbits(32))} for name in variables],
        "resources": {"requests": {"cpu": f"{owner.randrange(50, 900)}m", "memory": f"{owner.randrange(64, 900)}Mi"}},
    }
    conditions = ("PodScheduled", "Initialized", "ContainersReady", "Ready")
    status = {
        "podIP": f"192.0.2.{chance.randrange(256)}",
        "conditions": [{"type": name, "status": "True", "lastTransitionTime": started} for name in conditions],
        "containerStatuses": [{"containerID": f"containerd://{chance.getrandbits(256):064x}", "imageID": digest}],
    }
    fields: dict[str, object] = {f'k:{{"name":"{name}"}}': {".": {}, "f:name": {}, "f:value": {}} for name in variables}
    managers = [{"manager": name, "time": started, "fieldsV1": fields} for name in ("controller", "kubelet")]
    pod = {"metadata": metadata, "spec": {"containers": [container]}, "status": status, "managedFields": managers}
    return json.dumps(pod).encode()[:VALUE_BYTES]


KINDS: dict[str, Callable[[int], bytes]] = {
    "random": random_value,
    "half": hexadecimal_value,
    "objects": object_value,
}


def join_values(kind: str, numbers: Iterator[int], size: int) -> bytes:
    """Return a large value that consists of the next ones of a kind."""
    count = math.ceil(size / VALUE_BYTES)
    return b"".join(map(KINDS[kind], islice(numbers, count)))[:size]


def add_values_option(parser: argparse.ArgumentParser) -> None:
    text = "values that do not compress, that compress to a half, or like Kubernetes's objects (default: random)"
    parser.add_argument("--values", choices=KINDS, default="random", help=text)
