"""A fake API server with one StatefulSet and its pods. No controller runs, and an unknown request fails the test."""

import json
import threading
import uuid
from copy import deepcopy
from typing import Any

from requorum.statefulset.access.proxy import Response
from requorum.statefulset.facts.objects import Pod, Workload
from requorum.statefulset.facts.settings import Json
from tests.unit.statefulset.builders import claims

STATEFULSET = "/apis/apps/v1/namespaces/shop/statefulsets/etcd"
PODS = "/api/v1/namespaces/shop/pods"
CLAIMS = "/api/v1/namespaces/shop/persistentvolumeclaims"
REVIEWS = "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews"


def failure(code: int, reason: str, message: str = "") -> Response:
    return Response(code, json.dumps({"kind": "Status", "code": code, "reason": reason, "message": message or reason}))


class FakeApi:
    """Takes the place of `Proxy`."""

    def __init__(self, workload: Workload, *pods: Pod) -> None:
        self.versions = [deepcopy(workload.manifest)]
        """Every state that the StatefulSet has had."""
        self.pods = {pod.name: pod.manifest for pod in pods}
        self.claims = {name: claim.manifest for number in range(3) for name, claim in claims(number).items()}
        self.unreachable: set[str] = set()
        """The pods that stay after their deletion."""
        self.unknown_fields: set[str] = set()
        """The fields that a patch of the StatefulSet drops silently."""
        self.denied_verbs: set[str] = set()
        self.status_updates = 0
        """How many of the next merge patches find that the resource version has advanced."""
        self._serving = threading.Lock()

    @property
    def annotations(self) -> dict[str, str]:
        return self.versions[-1]["metadata"].get("annotations", {})

    def request(self, method: str, path: str, body: Any, content_type: str, seconds: float) -> Response:
        with self._serving:
            answer = self._answer(method, path, deepcopy(body), content_type)
            return answer if isinstance(answer, Response) else Response(200, json.dumps(answer))

    def close(self) -> None:
        pass

    def _answer(self, method: str, path: str, body: Any, content_type: str) -> Json | Response:
        if (method, path) == ("GET", STATEFULSET):
            return self.versions[-1]
        if (method, path, content_type) == ("PATCH", STATEFULSET, "application/json-patch+json"):
            return self._patch(body)
        if (method, path, content_type) == ("PATCH", STATEFULSET, "application/strategic-merge-patch+json"):
            return self._annotate(**body)
        if (method, path) == ("PATCH", f"{STATEFULSET}?dryRun=All"):
            self._patch(body)
            return self.versions.pop()
        if (method, path) == ("GET", CLAIMS):
            return {"items": list(self.claims.values())}
        if method == "PATCH" and path.startswith(PODS) and body == {"metadata": {"labels": None}}:
            return self._remove_labels(path.removeprefix(f"{PODS}/"))
        if (method, path) == ("GET", f"{PODS}?labelSelector=requorum/statefulset%3Detcd"):
            return {"items": [pod for pod in self.pods.values() if Pod(pod).is_ours]}
        if (method, path.rpartition("/")[0]) == ("GET", PODS):
            return self.pods.get(path.rpartition("/")[2], failure(404, "NotFound"))
        if (method, path) == ("POST", f"{PODS}?dryRun=All"):
            return failure(409, "AlreadyExists") if Pod(body).name in self.pods else body
        if (method, path) == ("POST", PODS):
            return self._create_pod(body)
        if method == "DELETE" and path.startswith(PODS):
            return self._delete_pod(path.removeprefix(f"{PODS}/"), body)
        assert (method, path) == ("POST", REVIEWS), f"the fake does not know {method} {path}"
        return {"status": {"allowed": body["spec"]["resourceAttributes"]["verb"] not in self.denied_verbs}}

    def _annotate(self, metadata: Json) -> Json | Response:
        if self.status_updates:
            self.status_updates -= 1
            self._patch([])
        if metadata["resourceVersion"] != self.versions[-1]["metadata"]["resourceVersion"]:
            return Response(409, "Conflict")
        merged = self.annotations | metadata["annotations"]
        return self._patch([{"op": "add", "path": "/metadata/annotations", "value": merged}])

    def _patch(self, operations: list[Json]) -> Json | Response:
        patched = deepcopy(self.versions[-1])
        for operation in operations:
            *parents, key = (part.replace("~1", "/") for part in operation["path"].split("/")[1:])
            fields = patched
            for parent in parents:
                fields = fields[parent]
            if key in self.unknown_fields:
                continue
            if operation["op"] == "add":
                fields[key] = operation["value"]
            elif operation["op"] == "remove" and key in fields:
                del fields[key]
            elif operation["op"] != "test" or fields.get(key) != operation["value"]:
                return Response(422, "Invalid")
        self.versions.append(patched)
        patched["metadata"]["resourceVersion"] = str(len(self.versions))
        return patched

    def _create_pod(self, manifest: Json) -> Json | Response:
        name = manifest["metadata"]["name"]
        if name in self.pods:
            return failure(409, "AlreadyExists")
        container = manifest["spec"]["containers"][0]["name"]
        manifest["metadata"]["uid"] = uuid.uuid4().hex
        manifest["status"] = {"phase": "Running", "containerStatuses": [{"name": container, "state": {"running": {}}}]}
        self.pods[name] = manifest
        return manifest

    def _delete_pod(self, name: str, options: Json) -> Json | Response:
        assert options.get("gracePeriodSeconds") != 0, "a pod was deleted by force"
        if name not in self.pods:
            return Response(404, "NotFound")
        if options["preconditions"]["uid"] != self.pods[name]["metadata"]["uid"]:
            return Response(409, "Conflict")
        if name in self.unreachable:
            self.pods[name]["metadata"]["deletionTimestamp"] = "2026-03-01T02:00:00Z"
            return self.pods[name]
        return self.pods.pop(name)

    def _remove_labels(self, name: str) -> Json | Response:
        if name not in self.pods:
            return Response(404, "NotFound")
        self.pods[name]["metadata"].pop("labels", None)
        return self.pods[name]
