"""Read and edit the etcd endpoints in /etc/sysconfig/flanneld. An edit preserves everything else.

Source: OpenShift 3.11, roles/flannel, and the flannel package of RHEL 7. Its flanneld-start passes the variables as
flags, and falls back to their old names if the new ones are not set.
"""

import dataclasses
import re
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass

from requorum.common.parsing.env_file import Assignment, EnvFileError, edit, variables
from requorum.common.parsing.errors import FileContentError
from requorum.common.parsing.secrets import redact_value
from requorum.etcd.config.values import parse_flags

PATH = "/etc/sysconfig/flanneld"

_ENDPOINTS = ("FLANNEL_ETCD_ENDPOINTS", "FLANNEL_ETCD")
_PREFIX = ("FLANNEL_ETCD_PREFIX", "FLANNEL_ETCD_KEY")
_OPTIONS = "FLANNEL_OPTIONS"
DEFAULT_PREFIX = "/coreos.com/network"
_KEY = re.compile(r"(/[A-Za-z0-9._-]+)+")
_URL = re.compile(r"https?://(\[[0-9A-Fa-f:.]+\]|[A-Za-z0-9_.-]+)(:[0-9]{1,5})?/?")
_WITHOUT_ETCD = "kube-subnet-mgr"
_OVERRIDING_FLAGS = {"etcd-endpoints": _ENDPOINTS[0], "etcd-prefix": _PREFIX[0]}


class FlanneldConfError(FileContentError):
    """The file contains something that Requorum cannot read or edit safely."""


@dataclass(frozen=True, slots=True)
class FlanneldConf:
    text: str = dataclasses.field(repr=False)
    field: str
    """The variable from which flanneld takes its endpoints."""
    urls: tuple[str, ...]
    line: int
    prefix: str
    ca: str = ""
    """`ca`, `certificate` and `key` are paths, and empty if they are not set."""
    certificate: str = ""
    key: str = ""

    @property
    def lists(self) -> tuple[FlanneldConf, ...]:
        return (self,)

    def line_of(self, url: str) -> int:
        return self.line

    def edited(self, keep: Callable[[str], bool], added: Callable[[Collection[str]], Sequence[str]]) -> str:
        """Return the text with only the endpoints that `keep` accepts, in order, followed by those that `added` returns.

        `added` receives the URLs that are kept. Raises FlanneldConfError if no endpoint would remain.
        """
        kept = [url for url in self.urls if keep(url)]
        new = [*kept, *added(kept)]
        if not new:
            raise FlanneldConfError(f"{PATH}: {self.field} would have no endpoints")
        if new == list(self.urls):
            return self.text
        try:
            return edit(self.text, PATH, {self.field: ",".join(new)})
        except EnvFileError as error:
            raise FlanneldConfError(str(error)) from None


def parse(text: str) -> FlanneldConf | None:
    """Parse the file; None if Flannel does not use etcd. Raises FlanneldConfError, with the line number."""
    try:
        assignments = variables(text, PATH, is_needed={*_ENDPOINTS, *_PREFIX, _OPTIONS}.__contains__)
    except EnvFileError as error:
        raise FlanneldConfError(str(error)) from None
    options = assignments.get(_OPTIONS)
    flags = parse_flags(options.value.split() if options else ())
    if _WITHOUT_ETCD in flags and flags[_WITHOUT_ETCD] != "false":
        return None
    for flag, variable in _OVERRIDING_FLAGS.items():
        if options and flag in flags:
            expected = f"this setting only in {variable}"
            raise _error(options.line, expected, f"--{flag} in {_OPTIONS}, which overrides it")
    endpoints, prefix = _first(assignments, _ENDPOINTS), _first(assignments, _PREFIX)
    if endpoints is None:
        expected = f"{_ENDPOINTS[0]}=https://HOST:2379,… (if this host does not run Flannel, move the file away)"
        raise _error(max(1, len(text.splitlines())), expected, "none in the whole file")
    urls = tuple(url.strip() for url in endpoints.value.split(","))
    for url in urls:
        if not _URL.fullmatch(url):
            raise _error(
                endpoints.line,
                f"a URL such as https://etcd-0.example.com:2379 in {endpoints.key}",
                repr(redact_value(url)),
            )
    key_prefix = "/" + (prefix.value if prefix else DEFAULT_PREFIX).strip("/")
    if prefix and not _KEY.fullmatch(key_prefix):
        raise _error(
            prefix.line, f"an etcd key such as /openshift.com/network in {prefix.key}", repr(redact_value(prefix.value))
        )
    return FlanneldConf(
        text=text,
        field=endpoints.key,
        urls=urls,
        line=endpoints.line,
        prefix=key_prefix,
        ca=flags.get("etcd-cafile", ""),
        certificate=flags.get("etcd-certfile", ""),
        key=flags.get("etcd-keyfile", ""),
    )


def _first(assignments: dict[str, Assignment], names: Sequence[str]) -> Assignment | None:
    return next((assignments[name] for name in names if name in assignments and assignments[name].value), None)


def _error(line: int, expected: str, found: str) -> FlanneldConfError:
    return FlanneldConfError(f"{PATH}, line {line}: expected {expected}, found {found}")
