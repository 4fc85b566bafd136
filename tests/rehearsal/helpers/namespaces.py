"""The objects of a Kubernetes namespace, and requests for them."""

from contextlib import closing
from typing import Any

from lab import Lab, kubernetes

SHOP, APPS = "/api/v1/namespaces/shop", "/apis/apps/v1/namespaces/shop"
CARTS = "/apis/example.com/v1/namespaces/shop/carts"


def run_kubectl(lab: Lab, arguments: str) -> None:
    kubernetes.kubectl(lab, "cp-0", *arguments.split(), timeout=120)


def send_request(lab: Lab, path: str, body: object = None) -> dict[str, Any]:
    with closing(kubernetes.api(lab, "cp-0", timeout=30)) as client:
        return client.request("POST" if body else "GET", path, body)
