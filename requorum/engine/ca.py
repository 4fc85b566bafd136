"""The object behind the `authority` fixture: the CA, and the certificates it issues. Changes nothing."""

from __future__ import annotations

import shlex
from collections.abc import Mapping
from urllib.parse import urlsplit

from requorum import bundle
from requorum.changes.certificates import ISSUED, VALID, signed_path
from requorum.diagnosis.certificates import CertificateOrder, describe_missing_ca, host_time, reissue_advice
from requorum.diagnosis.endpoints import host_addresses, names_used_by_clients
from requorum.diagnosis.health import CERTIFICATE_DAYS
from requorum.diagnosis.preflight import LEAVE_OUT
from requorum.engine.cluster import EtcdMember
from requorum.engine.run import Run
from requorum.facts.certificates import PAIRS, Certificates, trust_mismatch
from requorum.facts.host import MissingFactError
from requorum.problems import Problem
from requorum.remote import harmless

_HANDSHAKE_SECONDS = 5


class Authority:
    """The cluster's CA, and the certificates of the hosts that are going to join."""

    def __init__(self, run: Run) -> None:
        self._run = run

    @property
    def _orders(self) -> dict[str, CertificateOrder]:
        return {order.host: order for order in self._run.orders()}

    def __repr__(self) -> str:
        return f"the CA of {self._run.inventory.cluster}"

    # Before anything is changed

    @property
    def missing_ca_notes(self) -> list[str]:
        """A note if the installer's CA is lost or unreachable; empty if it is available, or if there never was one."""
        return describe_missing_ca(self._run.survey, self._run.current_diagnosis.survivor)

    def kinds(self, etcd: EtcdMember) -> tuple[str, ...]:
        """Return which certificates (`server`, `peer`) will be issued for a host; none if it keeps its own."""
        order = self._orders.get(etcd.name)
        return tuple(kind for kind in order.kinds if kind in PAIRS) if order else ()

    def problems(self, etcd: EtcdMember) -> list[Problem]:
        """Return what is wrong with the certificates that a host keeps, and why the others cannot be issued."""
        order, facts = self._orders.get(etcd.name), etcd.surveyed
        existing = facts.certificates.problems(facts.conf, host_time(facts), but=self.kinds(etcd), host=etcd.name)
        exposed = facts.certificates.exposed_keys(etcd.name)
        if order and self.kinds(etcd):
            return [*order.problems, *existing, *exposed]
        return [
            *(order.problems if order else ()),
            *existing,
            *reissue_advice(self._run.reached, self._run.current_diagnosis.survivor, etcd.name),
            *exposed,
        ]

    def notes(self, etcd: EtcdMember) -> list[str]:
        """Return notes on a host's certificates: which will be issued, which expire soon, and which names they lack."""
        order = self._orders.get(etcd.name)
        if order:
            lines = [
                f"New certificates ({', '.join(order.kinds)}) will be signed on {order.authority} for "
                f"CN={order.common_name}, {', '.join(order.names)}."
            ]
        else:
            lines = [problem.summary for problem in etcd.check_certificate_expiry(CERTIFICATE_DAYS)]
        if order and "server" in order.kinds:  # the new certificate includes every name that clients use
            return lines
        addresses = host_addresses(self._run.inventory, self._run.survey)
        used_names = names_used_by_clients(addresses, self._run.all_reached.values()).get(etcd.name, ())
        return lines + [
            f"The server certificate does not include {name}. Clients that use this name cannot connect to this member."
            for name in etcd.surveyed.certificates.uncovered_names(used_names)
        ]

    # Issuing certificates

    def order(self, etcd: EtcdMember) -> CertificateOrder:
        """Return the certificates to issue for a host. Raises MissingFactError if it needs none."""
        if etcd.name not in self._orders:
            raise MissingFactError(etcd.name, "a host that needs certificates", "one that keeps its own")
        return self._orders[etcd.name]

    def signer(self, etcd: EtcdMember) -> EtcdMember:
        """Return the host on which the CA signs this host's certificates."""
        return EtcdMember(self._run, self.order(etcd).authority)

    def signed(self, etcd: EtcdMember) -> Mapping[str, str]:
        """Return the PEM certificates that the CA has signed for a host, by kind. Under `--plan` they are empty.

        Raises MissingFactError if one is not in the CA's database.
        """
        order, requests = self.order(etcd), etcd.read_facts("issuing").issuing
        if self._run.model is not None:
            return dict.fromkeys(order.kinds, "")
        certificates = {}
        for kind in order.kinds:
            script = f"{ISSUED}\nissued {shlex.quote(order.common_name)} {shlex.quote(requests.request(kind))}"
            if order.kubeadm_ca:
                script = harmless(f"cat {signed_path(requests.request(kind))}")
            result = self._run.remotes[order.authority].run(script, seconds=30)
            if result.exit != 0 or "BEGIN CERTIFICATE" not in result.stdout:
                raise MissingFactError(
                    order.authority, f"a {kind} certificate for {etcd.name} in the CA's database", "none"
                )
            certificates[kind] = result.stdout
        return certificates

    def problems_now(self, etcd: EtcdMember) -> list[Problem]:
        """Read a host's certificates again, and return their problems, including a CA that differs from the survivor's."""
        facts = etcd.read_facts("certificates")
        survivor = EtcdMember(self._run, self._run.current_diagnosis.survivor).surveyed
        return [
            *facts.certificates.problems(facts.conf, etcd.clock, host=etcd.name),
            *facts.certificates.exposed_keys(etcd.name),
            *trust_mismatch(facts.certificates, facts.name, survivor.certificates, survivor.name),
        ]

    # Joining

    def check_accepted_by(self, etcd: EtcdMember, survivor: EtcdMember) -> list[Problem]:
        """Connect from a host to the survivor's peer port with the host's peer certificate; return a problem if that fails.

        Each side verifies the other's certificate. etcd also checks that the certificate includes the source address.
        """
        url = next((u for u in survivor.surveyed.conf.peer_urls if u.startswith("https:")), "")
        script = _handshake_script(url, etcd.surveyed.certificates) if url else ""
        if not script:
            return []
        failure = self._run.remotes[etcd.name].run(harmless(script), seconds=_HANDSHAKE_SECONDS + 10).stdout.strip()
        if not failure:
            return []
        summary = f"A TLS connection to {url} on {survivor.name} with this host's peer certificate failed:\n{failure}"
        remedy = (
            "Check that each host trusts the other's CA, and that the certificate includes this host's source address.\n"
            f"See {bundle.shown('docs/certificates.md')}. Then rerun.\n{LEAVE_OUT}"
        )
        return [Problem("peer-handshake-failed", etcd.name, summary, remedy)]


def _handshake_script(url: str, certificates: Certificates) -> str:
    """Return a script that requests `/version` from a peer URL and prints only errors; empty if a TLS file is not set."""
    peer = PAIRS["peer"]
    files = [certificates.file(setting) for setting in (peer.cert, peer.key, peer.ca)]
    paths = [shlex.quote(file.path) for file in files if file]
    if len(paths) != len(files):
        return ""
    address, name = urlsplit(url).netloc, urlsplit(url).hostname or ""
    name_kind = "ip" if ":" in name or name.replace(".", "").isdigit() else "hostname"
    target = f"-connect {shlex.quote(address)} -verify_{name_kind} {shlex.quote(name)} -verify_return_error -verify 8"
    cert, key, trusted = paths
    identity = f"-cert {cert} -key {key}"
    if len(certificates.certificates_in(peer.cert)) > 1:  # `-cert` would send only the first certificate of the chain
        identity = f"-xcert {cert} -xkey {key} -xchain {cert}"
    # s_client does not always exit when its connection closes, so it is killed once the response has been read.
    # `2>&1` covers the whole substitution: an open stderr would keep SSH waiting for s_client.
    # The kill goes to timeout's process group, because timeout alone can leave a just-started s_client behind.
    # A host without openssl uses curl. With neither, the certificates have been checked on the control node only.
    # The peer port offers HTTP/2 but does not speak it. A curl that is too old for --http1.1 never tries HTTP/2.
    return (
        "type -P openssl > /dev/null || { type -P curl > /dev/null || exit 0\n"
        "  http=--http1.1; curl -q $http --version > /dev/null 2>&1 || http=\n"
        f"  curl -q $http -sSg --noproxy '*' -m {_HANDSHAKE_SECONDS} --cert {cert} --key {key} --cacert {trusted} "
        f"{shlex.quote(f'{url}/version')} 2>&1 > /dev/null | head -n 4; exit; }}\n"
        f"{VALID}exec 3< <(exec 2>&1; exec timeout {_HANDSHAKE_SECONDS} openssl s_client {target} -partial_chain {identity} "
        f"-CAfile <(valid {trusted}) -quiet < <(printf 'GET /version HTTP/1.0\\r\\n\\r\\n'))\n"
        f"IFS= read -r -d '}}' -t {_HANDSHAKE_SECONDS + 1} output <&3; kill -- -$! 2>/dev/null; exec 3<&-\n"
        "[[ $output == *etcdserver* ]] || printf '%s\\n' \"${output:-no response}\" | tail -n 4"
    )
