"""The fake deployments with TLS on the client port, a CA's key on the first host, and clocks that may be wrong."""

import time
from dataclasses import dataclass, replace
from functools import partial
from typing import Any

from requorum.common.request import Request
from requorum.etcd.tls.pem import public_pem
from requorum.hosts.launchers.facts.preamble import variable_of
from requorum.statefulset.access.shell import load_script
from tests.unit.cluster_pki import ISSUING, ROOT, make_ca, make_leaf
from tests.unit.made_certificates import encoded
from tests.unit.safeguards.fake_hosts import FakeHosts, FakeRemote
from tests.unit.safeguards.fake_k3s import FakeK3s, FakeServer
from tests.unit.safeguards.fake_statefulset import FakeKubectl, FakeStatefulSet
from tests.unit.safeguards.launchers import LAUNCHERS
from tests.unit.safeguards.situation import NAMES

DAY = 86400


@dataclass(frozen=True)
class Tls:
    """Each member's file has its certificate and an intermediate CA. Lifetimes are in days from the true time."""

    leaf_days: int = 300
    intermediate_days: int = 3000
    outgoing_days: int | None = None
    """The lifetime of a certificate in `client-cert-file`, if there is one."""
    clock_days: int = 0
    """How far the clocks of all members are ahead."""
    key_file: str = "server.key"
    trusted_file: str = "trusted.crt"
    renews: bool = False
    """The operator gives --renew-certificates."""

    def settings(self) -> dict[str, str]:
        files = {"cert-file": "server.crt", "key-file": self.key_file, "trusted-ca-file": self.trusted_file}
        if self.outgoing_days is not None:
            files |= {"client-cert-file": "client.crt", "client-key-file": "client.key"}
        return {setting: f"/etc/etcd/{file}" for setting, file in files.items()}

    def read(self, name: str) -> dict[str, str]:
        """Return the public content of a member's files, by setting."""
        issuing = make_ca("issuing", ROOT, self.intermediate_days, ISSUING.key)
        contents = {"trusted-ca-file": issuing.pem + ROOT.pem}
        for prefix, days in {"": self.leaf_days, "client-": self.outgoing_days}.items():
            if days is not None:
                leaf = make_leaf(issuing, [f"{name}.peers"], days)
                contents[f"{prefix}cert-file"] = leaf.pem + issuing.pem
                contents[f"{prefix}key-file"] = public_pem(leaf.certificate).decode()
        return contents

    @property
    def time(self) -> float:
        return time.time() + self.clock_days * DAY


class WithTls:
    """What the three deployments share. It comes first among a fake's base classes."""

    tls: Tls

    def use(self, tls: Tls) -> Any:
        self.tls = tls
        self.contents = {name: tls.read(name) for name in NAMES}
        self.monkeypatch.setattr(
            "tests.unit.safeguards.outcome.Request", partial(Request, renew_certificates=tls.renews)
        )
        return self


class TlsHosts(WithTls, FakeHosts):
    def connect(self) -> dict[str, Any]:
        keys = super().connect()
        self.monkeypatch.setattr("requorum.hosts.recovery.run.Remote", lambda host, **options: TlsRemote(self, host))
        return keys

    def read_plan(self, run: Any) -> Any:
        self.orders = run.orders()
        return super().read_plan(run)


class TlsRemote(FakeRemote):
    def __init__(self, cluster: TlsHosts, host: Any) -> None:
        super().__init__(cluster, host)
        urls = {
            "listen-client-urls": "https://0.0.0.0:2379",
            "advertise-client-urls": f"https://{self.name}.peers:2379",
        }
        situation = replace(cluster.situation, settings=cluster.tls.settings() | urls)
        self._launcher = LAUNCHERS[cluster.runtime](self.name, situation)

    def _read_fact(self, fact: str, command: str) -> str:
        if fact == "certificates":
            lines = []
            for setting, content in self._cluster.contents[self.name].items():
                if path := self.variables.get(variable_of(setting)):
                    lines.append(f"{variable_of(setting).upper()} yes {path} {encoded(content.encode())}\n")
            return "".join(lines)
        if fact == "ca" and self.name == NAMES[0]:
            return f"beside key {encoded(public_pem(ISSUING.certificate))} /etc/etcd/ca.key\n"
        return super()._read_fact(fact, command)

    def _read_machine(self) -> list[str]:
        return [*super()._read_machine(), f"clock={self._cluster.tls.time}"]

    def _answer(self, script: str) -> str:
        if script.startswith("set -- /etc/etcd\n"):  # No other certificate lies beside the member's.
            return ""
        return super()._answer(script)


class TlsStatefulSet(WithTls, FakeStatefulSet):
    def use(self, tls: Tls) -> Any:
        settings = tls.settings() | {"listen-client-urls": "https://0.0.0.0:2379"}
        self.situation = replace(self.situation, settings=settings)
        return super().use(tls)

    def connect(self) -> dict[str, Any]:
        keys = super().connect()
        self.monkeypatch.setattr("requorum.statefulset.run.Kubectl", lambda *arguments: TlsKubectl(self, *arguments))
        return keys


class TlsKubectl(FakeKubectl):
    def _run_etcdctl(self, words: list[str], name: str) -> str:
        return super()._run_etcdctl([word.replace("https://", "http://") for word in words], name)

    def _run_script(self, name: str, script: str, arguments: list[str]) -> bytes:
        if not script.endswith(load_script("certificates.sh")):
            return super()._run_script(name, script, arguments)
        tls = self._cluster.tls
        lines = [f"time {int(tls.time)}"]
        for setting, path in tls.settings().items():
            if path in arguments:
                lines += [
                    f"file {path}",
                    *(f"pem {line}" for line in self._cluster.contents[name][setting].splitlines()),
                ]
        return "\n".join([*lines, "end\n"]).encode()


class TlsK3s(WithTls, FakeK3s):
    shared = None  # These servers have a clock of their own.

    def connect(self) -> dict[str, Any]:
        keys = super().connect()
        self.monkeypatch.setattr("requorum.k3s.run.Remote", lambda host, **options: TlsServer(self, host))
        return keys


class TlsServer(FakeServer):
    def _run(self, script: str) -> Any:
        tls = self._cluster.tls
        functions = f"date() {{ echo {int(tls.time)}; }}\n"
        if tls.clock_days > tls.leaf_days:
            functions += "curl() { echo 'curl: (60) SSL certificate problem: certificate has expired'; return 60; }\n"
        return super()._run(functions + script)
