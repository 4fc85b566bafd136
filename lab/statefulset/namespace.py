"""A namespace that enforces the `restricted` Pod Security level, and a user who has only a Role in it."""

import base64
import json
import os
import shutil
import time
from contextlib import closing
from pathlib import Path
from typing import Any

from lab import kubernetes, kubernetes_programs, pki
from lab.cluster import Lab
from lab.errors import LabError
from lab.shell import Completed, run

Document = dict[str, Any]

RULES = (
    {"apiGroups": ["apps"], "resources": ["statefulsets", "statefulsets/scale"], "verbs": ["get", "patch"]},
    {"apiGroups": [""], "resources": ["pods"], "verbs": ["get", "list", "watch", "create", "patch", "delete"]},
    {"apiGroups": [""], "resources": ["pods/exec"], "verbs": ["get", "create"]},
    {"apiGroups": [""], "resources": ["pods/log", "persistentvolumeclaims"], "verbs": ["get", "list"]},
    {"apiGroups": [""], "resources": ["pods/proxy"], "verbs": ["get"]},
)
"""All that the user may do."""

_RBAC = "rbac.authorization.k8s.io"


def document(api_version: str, kind: str, name: str, **fields: object) -> Document:
    """Return a Kubernetes object."""
    return {"apiVersion": api_version, "kind": kind, "metadata": {"name": name}, **fields}


class Namespace:
    """Access to one namespace from this machine, as its user or as the administrator."""

    def __init__(self, lab: Lab, name: str) -> None:
        """Attach to a namespace that `create` has made."""
        spec = lab.record.spec
        if spec.topology != "statefulset":
            raise LabError(f"the lab {spec.name!r} cannot run a StatefulSet; build one with --topology statefulset")
        self.lab = lab
        self.name = name
        self.directory = lab.record.directory / "namespaces" / name
        self.programs = self.directory / "bin"
        self.kubeconfig = self.directory / "user.conf"
        self.admin_kubeconfig = self.directory / "admin.conf"

    @classmethod
    def create(cls, lab: Lab, name: str) -> Namespace:
        """Create a namespace with its user. Raises LabError if it exists."""
        namespace = cls(lab, name)
        labels = {"pod-security.kubernetes.io/enforce": "restricted"}
        namespace.request("POST", "/api/v1/namespaces", {"metadata": {"name": name, "labels": labels}})
        binding = document(
            f"{_RBAC}/v1",
            "RoleBinding",
            "recovery",
            roleRef={"apiGroup": _RBAC, "kind": "Role", "name": "recovery"},
            subjects=[{"kind": "User", "name": name}],
        )
        namespace.add(document(f"{_RBAC}/v1", "Role", "recovery", rules=RULES), binding)
        namespace._write_files()
        return namespace

    def delete(self) -> None:
        """Kill the pods and delete the namespace. Kubernetes removes it and its volumes in the background."""
        self.request("DELETE", f"/api/v1/namespaces/{self.name}")
        self.request("DELETE", "pods?gracePeriodSeconds=0")
        shutil.rmtree(self.directory)

    @property
    def environment(self) -> dict[str, str]:
        """This process's environment, with kubectl in PATH and the user's kubeconfig."""
        return {**os.environ, **self._variables(self.kubeconfig)}

    def kubectl(self, *arguments: str, stdin: str | None = None, timeout: float = 120, check: bool = True) -> Completed:
        """Run kubectl as the user."""
        variables = self._variables(self.kubeconfig)
        return run(["kubectl", *arguments], stdin=stdin, timeout=timeout, check=check, extra_environment=variables)

    def admin(self, *arguments: str, stdin: str | None = None, timeout: float = 120, check: bool = True) -> Completed:
        """Run kubectl as the administrator."""
        option = f"--kubeconfig={self.admin_kubeconfig}"
        return self.kubectl(option, *arguments, stdin=stdin, timeout=timeout, check=check)

    def request(self, method: str, path: str, body: object = None) -> Document:
        """Send a request as the administrator, which costs far less than kubectl. Raises LabError unless it succeeds.

        A relative path, such as `pods/etcd-0`, names a core resource in this namespace.
        """
        if not path.startswith("/"):
            path = f"/api/v1/namespaces/{self.name}/{path}"
        with closing(kubernetes.api(self.lab, self.lab.hosts[0], timeout=60)) as api:
            return api.request(method, path, body)

    def add(self, *objects: Document) -> None:
        """Create objects whose kind has a regular plural."""
        for body in objects:
            root = "api" if body["apiVersion"] == "v1" else "apis"
            path = f"/{root}/{body['apiVersion']}/namespaces/{self.name}/{body['kind'].lower()}s"
            self.request("POST", f"{path}?fieldValidation=Strict", body)

    def pods(self) -> dict[str, Document]:
        """Return all pods, by name."""
        return {pod["metadata"]["name"]: pod for pod in self.request("GET", "pods")["items"]}

    def _variables(self, kubeconfig: Path) -> dict[str, str]:
        return {
            "PATH": f"{self.programs}:{os.environ.get('PATH', os.defpath)}",
            "KUBECONFIG": str(kubeconfig),
            "KUBECACHEDIR": str(self.lab.record.directory / "kubectl-cache"),
        }

    def _write_files(self) -> None:
        record = self.lab.record
        shutil.rmtree(self.directory, ignore_errors=True)
        self.directory.mkdir(mode=0o700, parents=True)
        self.programs.mkdir()
        fetched = kubernetes_programs.path_of(record.root, record.spec.kubernetes)
        (self.programs / "kubectl").symlink_to(fetched / "layer/usr/bin/kubectl")
        authority = self.lab.path_on(self.lab.hosts[0], "/etc/kubernetes/pki")
        pki.make_certificate(authority, self.directory / "user", time.time_ns(), self.name, "", "clientAuth")
        self._write_kubeconfig(self.kubeconfig, self.directory / "user")
        self._write_kubeconfig(self.admin_kubeconfig, self.lab.secrets / kubernetes.CREDENTIALS / "admin")

    def _write_kubeconfig(self, target: Path, identity: Path) -> None:
        cluster = {
            "server": f"https://{self.lab.hosts[0].address}:{kubernetes.PORT}",
            "certificate-authority-data": _encode(self.lab.secrets / kubernetes.CREDENTIALS / "ca.crt"),
        }
        user = {
            "client-certificate-data": _encode(identity.with_suffix(".crt")),
            "client-key-data": _encode(identity.with_suffix(".key")),
        }
        context = {"cluster": "lab", "user": identity.name, "namespace": self.name}
        config = {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "lab", "cluster": cluster}],
            "users": [{"name": identity.name, "user": user}],
            "contexts": [{"name": "lab", "context": context}],
            "current-context": "lab",
        }
        target.touch(mode=0o600)
        target.write_text(json.dumps(config, indent=1) + "\n", encoding="utf-8")


def _encode(path: Path) -> str:
    return base64.b64encode(path.read_bytes()).decode("ascii")
