"""Run the `requorum` command on a fake StatefulSet that is full of secrets, each of which begins with `planted-`.

The arguments are the name of a situation, and those of the command.
"""

import json
import sys
from pathlib import Path
from typing import Any

import pytest

from requorum import cli
from requorum.audit.journal.file import Journal
from requorum.statefulset.access.proxy import Response
from tests.unit.safeguards import fake_statefulset
from tests.unit.safeguards.hazards import CURRENT, failing, leaderless, serving
from tests.unit.safeguards.situation import Situation, State
from tests.unit.statefulset import builders

SITUATIONS = {
    "lost-quorum": Situation((leaderless(), failing(None), failing(None))),
    "failing-script": Situation((serving(), failing(CURRENT), serving())),
}
VARIABLES = {
    "ETCD_ROOT_PASSWORD": "planted-root",
    "ETCD_AUTH_TOKEN": "jwt,priv-key=planted-jwt",
    "BACKUP_TARGET": "https://user:planted-url@store.invalid/",
    "LICENCE": "planted-licence",
}
SETTINGS = {"initial-cluster-token": "planted-argument", "discovery-proxy": "http://user:planted-proxy@proxy.invalid"}
ETCD_LOG = [
    {"level": "info", "msg": "recognized and used environment variable", "variable-value": "planted-root"},
    {"level": "warn", "msg": "unrecognized environment variable", "environment-variable": "ETCD_X=planted-variable"},
    {"level": "warn", "msg": "failed to apply request", "request": 'put:<key:"/a" value:"planted-value" >'},
]
SCRIPT_LOG = [
    "+ etcdctl --user root:planted-trace member list",
    "using password planted-from-secret",
    "ERROR cannot log in with planted-root, LICENCE=planted-licence",
]


class PlantedServer(fake_statefulset.FakeServer):
    def _build_workload(self) -> Any:
        workload = super()._build_workload()
        template = workload.manifest["spec"]["template"]
        [container] = template["spec"]["containers"]
        container["command"] += [f"--{flag}={value}" for flag, value in SETTINGS.items()]
        container["env"] = builders.environment(**VARIABLES)
        container["env"].append({"name": "PEER_PASSWORD", "valueFrom": {"secretKeyRef": {"name": "etcd", "key": "a"}}})
        probe = ["etcdctl", "--user", "root:planted-probe", "endpoint", "health"]
        container["livenessProbe"] = {"exec": {"command": probe}}
        container["lifecycle"] = {"preStop": {"exec": {"command": ["sh", "-c", "notify planted-hook"]}}}
        template["spec"]["containers"].append({"name": "exporter", "image": "exporter", "args": ["planted-sidecar"]})
        template["metadata"]["annotations"] = {"vault.invalid/template": "planted-annotation"}
        applied = json.dumps(workload.manifest)
        workload.manifest["metadata"]["annotations"] = {"kubectl.kubernetes.io/last-applied-configuration": applied}
        return workload

    def _answer(self, method: str, path: str, body: Any, content_type: str) -> Any:
        assert "/secrets" not in path, "a Secret was read"
        return super()._answer(method, path, body, content_type)

    def _read_log(self, name: str, *, has_times: bool) -> Response:
        time = "2026-03-01T01:00:00.000000000Z " if has_times else ""
        [container, _sidecar] = self.versions[-1]["spec"]["template"]["spec"]["containers"]
        arguments = [word.replace("$(POD)", name) for word in container["command"]]
        records = [{"level": "info", "msg": "Running: ", "args": arguments}, *ETCD_LOG]
        lines = [json.dumps(record, separators=(",", ":")) for record in records]
        is_failing = self._situation.member(name).state is State.FAILING
        if is_failing and self._situation is SITUATIONS["failing-script"]:
            return Response(200, "".join(f"{time}{line}\n" for line in SCRIPT_LOG))
        planted = "".join(f"{time}{line}\n" for line in lines)
        return Response(200, planted + super()._read_log(name, has_times=has_times)[1])


def main(situation: str, *arguments: str) -> int:
    monkeypatch = pytest.MonkeyPatch()
    add_record = Journal.add
    cluster = fake_statefulset.FakeStatefulSet(SITUATIONS[situation], Path.cwd(), monkeypatch)
    monkeypatch.setattr(Journal, "add", add_record)  # The fake has switched the journal off.
    monkeypatch.setattr(fake_statefulset, "FakeServer", PlantedServer)
    return cli.main([*arguments, "-i", str(cluster.write_inventory(Path.cwd()))])


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
