"""Decide whether Requorum can act as a user with the role root, if etcd has authentication enabled."""

from collections.abc import Callable

from requorum.common import bundle
from requorum.common.problems import Problem
from requorum.common.wording import command, lines
from requorum.etcd.config.values import is_true
from requorum.etcd.storage.auth_store import AuthStore
from requorum.etcd.tls.certificates import trusted_by
from requorum.etcd.tls.clients import ClientCertificate
from requorum.etcd.tls.pem import is_valid, public_pem
from requorum.etcd.versions import capabilities
from requorum.hosts.diagnosis.preflight.clocks import check_clock
from requorum.hosts.facts.host import HostFacts
from requorum.inventory import EtcdAuth

_PASSWORD_LINE = command("auth: {user: root, password_env: ETCD_ROOT_PASSWORD}")
_CERTIFICATE_LINE = command("auth: {cert: /path/on/the/hosts/root.crt, key: /path/on/the/hosts/root.key}")


def accepts_common_name(facts: HostFacts) -> bool:
    """Return whether etcd takes the common name of a client's certificate as that client's user."""
    uses_tls = any(url.startswith("https:") for url in facts.conf.client_urls)
    return uses_tls and is_true(facts.conf.get("client-cert-auth"))


def uses_password(facts: HostFacts, auth: EtcdAuth | None) -> bool:
    """Return whether the password decides who Requorum is on this host. Otherwise the certificate does."""
    return bool(auth and auth.password_source) and not _ignores_password(facts)


def _ignores_password(facts: HostFacts) -> bool:
    """Return whether this etcd goes by the certificate of a client that sends a password too, as old releases do."""
    etcd = capabilities(facts.machine.etcd_version)
    if not etcd.supported:
        return False  # Nothing is known about this version.
    return accepts_common_name(facts) and not etcd.prefers_password


def denial(facts: HostFacts, auth: EtcdAuth | None, error: str) -> Problem:
    """Return the problem that explains why etcd has refused a request with this error."""
    if auth is None:
        return _no_credentials(facts, error)
    if auth.password_source and "authentication failed" in error:
        return _wrong_password(facts.name, auth, f"etcd refuses the user {auth.user} or its password ({error}).")
    if uses_password(facts, auth):
        return _not_root(facts.name, f"The user {auth.user} does not have the role root ({error}).")
    return _certificate_not_root(facts, auth, error)


def v2_denial(facts: HostFacts, auth: EtcdAuth | None) -> Problem:
    if auth is None:
        return _no_credentials(facts, f"the v2 API reports: {facts.v2.error}")
    return Problem(
        "auth-refused",
        facts.name,
        f"The v2 API refuses the credentials in etcd.auth ({facts.v2.error}).",
        "The v2 API has its own users. Put the credentials of its user root in etcd.auth.",
    )


def check_password(host: str, auth: EtcdAuth, password: bytes, store: AuthStore) -> list[Problem]:
    """Verify a password against a member's database. Without quorum, etcd cannot verify any password itself."""
    user = store.users.get(auth.user)
    if user is None:
        return [_wrong_password(host, auth, f"Its database has no user {auth.user}.")]
    if not user.has_password(password):
        return [_wrong_password(host, auth, f"The password of the user {auth.user} does not match its database.")]
    return []


def check_user(host: str, auth: EtcdAuth, store: AuthStore) -> list[Problem]:
    return [] if store.is_root(auth.user) else [_not_root(host, f"The user {auth.user} does not have the role root.")]


def check_common_name(
    facts: HostFacts, auth: EtcdAuth | None, certificate: ClientCertificate, is_root: Callable[[str], bool]
) -> list[Problem]:
    """Return a problem unless the certificate makes Requorum a user with the role root on this host."""
    name = certificate.common_name
    if not accepts_common_name(facts):
        reason = f"it takes no user from a certificate without HTTPS and {facts.conf.spell('client-cert-auth')}"
    elif not name:
        reason = f"{certificate.path} is missing or has no common name"
    elif not is_root(name):
        reason = f"{name}, the common name of {certificate.path}, is not a user with the role root"
    else:
        return []
    return [_certificate_not_root(facts, auth, reason) if auth else _no_credentials(facts, reason)]


def check_certificate(facts: HostFacts, certificate: ClientCertificate) -> list[Problem]:
    """Return the first reason why etcd would reject the client certificate that the inventory names."""
    chain = certificate.chain
    path = certificate.path
    now = facts.machine.time
    authorities = facts.certificates.certificates_in("trusted-ca-file")
    if not chain:
        fault = f"{path} is missing, or is not a PEM certificate."
    elif not certificate.public_key:
        fault = f"{certificate.key_path} is missing, encrypted or not a PEM key, or openssl is not installed."
    elif certificate.public_key.split() != public_pem(chain[0]).split():
        fault = f"{certificate.key_path} is not the key of {path}."
    elif not is_valid(chain[0], now):
        # If the host's clock is wrong, a new certificate would not help.
        clock = check_clock(facts)
        if clock:
            return clock
        start = chain[0].not_valid_before_utc
        end = chain[0].not_valid_after_utc
        fault = f"{path} is valid from {start:%Y-%m-%d} to {end:%Y-%m-%d}. The host's time is {now:%Y-%m-%d %H:%M} UTC."
    elif authorities and not trusted_by(chain, authorities):
        fault = f"{path} is not signed by a CA in {facts.conf.get('trusted-ca-file')}."
    elif not certificate.allows_clients:
        fault = f"The extendedKeyUsage of {path} lacks clientAuth."
    else:
        return []
    remedy = "Install a valid client certificate and its key at the paths in etcd.auth, on every etcd host."
    return [Problem("auth-certificate-unusable", facts.name, fault, remedy)]


def _no_credentials(facts: HostFacts, evidence: str) -> Problem:
    remedy = [
        "Export root's password as ETCD_ROOT_PASSWORD, and add this line below `etcd:` in the inventory:",
        _PASSWORD_LINE,
        f"To use a file or a client certificate instead, see {bundle.shown('docs/reference/access.md')}.",
    ]
    if _ignores_password(facts):
        remedy = ["Add this line below `etcd:` in the inventory, for a certificate of root:", _CERTIFICATE_LINE]
    summary = f"etcd authentication is enabled, and the inventory has no etcd.auth ({evidence})."
    return Problem("auth-enabled", facts.name, summary, lines(*remedy))


def _wrong_password(host: str, auth: EtcdAuth, summary: str) -> Problem:
    return Problem("auth-refused", host, summary, f"Correct etcd.auth.user, or the password in {auth.password_source}.")


def _not_root(host: str, summary: str) -> Problem:
    return Problem("auth-not-root", host, summary, "Put the credentials of a user with the role root in etcd.auth.")


def _certificate_not_root(facts: HostFacts, auth: EtcdAuth, evidence: str) -> Problem:
    summary = f"etcd does not accept the client certificate as a user with the role root ({evidence})."
    if not accepts_common_name(facts):
        remedy = lines("Use a password:", _PASSWORD_LINE)
    else:
        remedy = lines("Use a certificate whose common name is such a user:", _CERTIFICATE_LINE)
    if auth.password_source:
        summary += f" etcd {facts.machine.etcd_version} ignores the password of a client that has a certificate."
    return Problem("auth-not-root", facts.name, summary, remedy)
