"""Compare the settings that should be equal on all members. No I/O.

Invariant: only effective values are compared. A setting that is not known to be unset is left out, and no secret is shown.
"""

from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field

from requorum.common.problems import Problem
from requorum.etcd.config.observation import Observation
from requorum.etcd.config.values import DEFAULT_QUOTA, PEER_URLS, is_true, parse_integer, parse_quota, split_urls
from requorum.etcd.versions import capabilities, release_of

CLIENT_URLS = "advertise-client-urls"


@dataclass(frozen=True)
class MemberSettings:
    """What a deployment knows of a member that has data."""

    name: str
    version: str
    settings: Observation
    is_serving: bool
    advise: Callable[[Mapping[str, str]], str] = field(repr=False)
    """Returns how the operator gives the member these values."""


def _as_switch(text: str) -> str:
    return str(is_true(text)).lower()


def _as_number(text: str) -> str:
    number = parse_integer(text)
    return text if number is None else str(number)


def _as_presence(text: str) -> str:
    return "a file" if text else "no file"


def _as_token_type(text: str) -> str:
    return "jwt" if text.startswith("jwt") else "simple"


def _as_schemes(text: str) -> str:
    return " and ".join(sorted({url.partition(":")[0] for url in split_urls(text)}))


@dataclass(frozen=True)
class Shared:
    """A setting that should be equal."""

    default: str
    normalize: Callable[[str], str] = str
    refuses: bool = False
    """If it differs, one member refuses clients or requests that another accepts."""
    prefers_most: bool = False
    """The highest value is advised, because clients may depend on it. Otherwise it is the most common one."""
    needs_tls: str = ""
    """It has an effect only if the URLs in this setting use TLS."""
    is_partial: bool = False
    """Only a part of the value is compared and shown, so it cannot be copied from another member."""

    @property
    def can_be_raised(self) -> bool:
        """A recovery may correct it, because the highest value refuses no client that the member accepts now."""
        return self.refuses and self.prefers_most


# Members that serve evidently accept each other, so no setting of the peer port counts as refusing.
SHARED = {
    "enable-v2": Shared("false", _as_switch, refuses=True, prefers_most=True),
    "enable-grpc-gateway": Shared("true", _as_switch, refuses=True, prefers_most=True),
    "max-request-bytes": Shared("1572864", _as_number, refuses=True, prefers_most=True),
    "max-txn-ops": Shared("128", _as_number, refuses=True, prefers_most=True),
    CLIENT_URLS: Shared("http", _as_schemes, refuses=True, is_partial=True),
    "auth-token": Shared("simple", _as_token_type, refuses=True, is_partial=True),
    "client-cert-auth": Shared("false", _as_switch, refuses=True, needs_tls=CLIENT_URLS),
    "trusted-ca-file": Shared("", _as_presence, refuses=True, needs_tls=CLIENT_URLS, is_partial=True),
    "cipher-suites": Shared("", lambda text: ",".join(sorted(split_urls(text))), refuses=True, needs_tls=CLIENT_URLS),
    "tls-min-version": Shared("TLS1.2", refuses=True, needs_tls=CLIENT_URLS),
    "tls-max-version": Shared("TLS1.3", refuses=True, needs_tls=CLIENT_URLS),
    PEER_URLS: Shared("http", _as_schemes, is_partial=True),
    "peer-client-cert-auth": Shared("false", _as_switch, prefers_most=True, needs_tls=PEER_URLS),
    "quota-backend-bytes": Shared(str(DEFAULT_QUOTA), lambda text: str(parse_quota(text)), prefers_most=True),
    "heartbeat-interval": Shared("100", _as_number),
    "election-timeout": Shared("1000", _as_number),
    "auto-compaction-mode": Shared("periodic"),
    "auto-compaction-retention": Shared("0", lambda text: text.removesuffix("h")),
}


@dataclass(frozen=True)
class Correction:
    """The edit that ends a failure."""

    problem: Problem
    setting: str
    present: str
    wanted: str

    def describe(self) -> str:
        return f"`{self.setting}` will change from {self.present} to {self.wanted}."


@dataclass(frozen=True)
class Differences:
    failures: list[Problem] = field(default_factory=list)
    warnings: list[Problem] = field(default_factory=list)
    corrections: list[Correction] = field(default_factory=list)


def compare_serving(members: Sequence[MemberSettings], *, has_auth: bool = False) -> Differences:
    """Return a problem for each setting in which a serving member differs from the value to keep.

    Args:
        has_auth: etcd requires a login. Only members with `client-cert-auth` accept a certificate as a login.
    """
    differences = Differences()
    serving = [member for member in members if member.is_serving]
    for name, shared in SHARED.items():
        values = _read_all(serving, name)
        refuses = shared.refuses
        if name == "client-cert-auth" and all(member.settings.get("trusted-ca-file") for member in serving):
            refuses = has_auth  # With a CA, etcd demands a certificate in any case.
        for member in serving:
            if summary := _describe_difference(member, name, values):
                wanted = _choose(name, values)
                if refuses:
                    summary += " So one member can refuse clients or requests that another accepts."
                problems = differences.failures if refuses else differences.warnings
                problem = Problem("settings-differ", member.name, summary, _advise(member, name, wanted))
                problems.append(problem)
                if shared.can_be_raised:
                    differences.corrections.append(Correction(problem, name, values[member.name], wanted))
    return differences


def describe_differences(down: MemberSettings, members: Sequence[MemberSettings]) -> str:
    """Return how a member that is down differs from the serving ones; empty if it does not."""
    serving = [member for member in members if member.is_serving]
    sentences = [_describe_difference(down, name, _read_all(serving, name)) for name in SHARED]
    return " ".join(filter(None, sentences))


def _read(member: MemberSettings, name: str) -> str | None:
    """Return the effective value of a setting; None if it is unknown or has no effect."""
    shared = SHARED[name]
    settings = member.settings
    if not settings.is_known(name):
        return None
    if shared.needs_tls and "https:" not in settings.written(shared.needs_tls):
        return None
    default = shared.default
    if name == "enable-v2":
        if not capabilities(member.version).has_v2:
            return None
        default = str(capabilities(member.version).v2_by_default)
    # Before 3.5, the gateway's default depends on how etcd is configured.
    if name == "enable-grpc-gateway" and not settings.get(name) and release_of(member.version) < (3, 5):
        return None
    return shared.normalize(settings.get(name, default))


def _read_all(members: Sequence[MemberSettings], name: str) -> dict[str, str]:
    values = {member.name: _read(member, name) for member in members}
    return {member: value for member, value in values.items() if value is not None}


def _choose(name: str, values: Mapping[str, str]) -> str:
    if SHARED[name].prefers_most:
        return max(values.values(), key=lambda value: parse_integer(value) or is_true(value))
    return Counter(values.values()).most_common(1)[0][0]


def _describe_difference(member: MemberSettings, name: str, values: Mapping[str, str]) -> str:
    own = _read(member, name)
    if own is None or not values:
        return ""
    wanted = _choose(name, values)
    if own == wanted:
        return ""
    others = ", ".join(other for other, value in values.items() if value == wanted)
    verb = "uses" if SHARED[name].is_partial else "is"
    return f"Its `{name}` {verb} {own or 'not set'}, but {wanted or 'not set'} on {others}."


def _advise(member: MemberSettings, name: str, wanted: str) -> str:
    if name == PEER_URLS:
        return "Finish the change of the peer URLs, one member at a time. Each also needs `etcdctl member update`."
    if SHARED[name].is_partial:
        return f"Make `{name}` use {wanted} on {member.name}, with the listeners and the files that this needs."
    return member.advise({name: wanted})
