"""Read the flags in a control plane manifest, and edit `--etcd-servers` without touching any other byte."""

import dataclasses
import re
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass

from requorum.common.parsing.errors import FileContentError
from requorum.common.parsing.words import line_at

SERVERS = "--etcd-servers"

_COMMENT = re.compile(r"(?:^|(?<=\s))#.*", re.MULTILINE)
_BEFORE_VALUE = r"""(?:=|["']?\s*(?:,|\n\s*-)\s*|[ \t]+(?=[^\s-]))["']?"""
"""What separates a flag from its value: `=`, the start of the next list item, or a space in a shell command."""


class ManifestError(FileContentError):
    """A manifest contains something that Requorum cannot edit safely."""


def _occurrences(text: str, flag: str) -> list[re.Match[str]]:
    """Return the occurrences of a flag outside comments. Group 1 is the value, at its position in `text`."""
    code = _COMMENT.sub(lambda comment: " " * len(comment[0]), text)
    return list(re.finditer(rf"""(?<![\w-]){re.escape(flag)}{_BEFORE_VALUE}([^\s"'\\]*[^\s"'\\,])""", code))


def flag_values(text: str, flag: str) -> list[str]:
    """Return every value of a flag that may be repeated."""
    return [match[1] for match in _occurrences(text, flag)]


def flag_value(text: str, flag: str, default: str = "") -> str:
    """Return the value of a flag. The last occurrence counts."""
    matches = _occurrences(text, flag)
    return matches[-1][1] if matches else default


@dataclass(frozen=True, slots=True)
class ApiManifest:
    text: str = dataclasses.field(repr=False)
    urls: tuple[str, ...]
    spans: tuple[tuple[int, int], ...]
    """The position of each value of `--etcd-servers`. The API server adds up repeated flags."""
    field: str = SERVERS

    @property
    def lists(self) -> tuple[ApiManifest, ...]:
        return (self,)

    @property
    def prefix(self) -> str:
        """The prefix of the API server's keys in etcd, without a slash at its end."""
        return f"/{flag_value(self.text, '--etcd-prefix', '/registry').strip('/')}".rstrip("/")

    @property
    def port(self) -> int:
        port = flag_value(self.text, "--secure-port")
        return int(port) if port.isdigit() else 6443

    @property
    def address(self) -> str:
        """An address at which the API server accepts connections from its own host."""
        bound = flag_value(self.text, "--bind-address")
        return "127.0.0.1" if bound in ("", "0.0.0.0", "::") else bound

    @property
    def own_addresses(self) -> set[str]:
        """The addresses that the API server takes for its host's, and those at which the kubelet probes it."""
        probed = re.findall(r"^ *host: *[\"']?([^\s\"']+)", self.text, re.MULTILINE)
        return {flag_value(self.text, "--advertise-address"), self.address, *probed}

    @property
    def certificate(self) -> str:
        """The path of the certificate with which the API server serves; empty if it is not set."""
        return flag_value(self.text, "--tls-cert-file")

    @property
    def overrides(self) -> tuple[str, ...]:
        """The entries of `--etcd-servers-overrides`, each as GROUP/RESOURCE#URLS. They are never edited."""
        return tuple(
            override for match in _occurrences(self.text, f"{SERVERS}-overrides") for override in match[1].split(",")
        )

    @property
    def uneditable(self) -> str:
        return f"{SERVERS} is given {len(self.spans)} times." if len(self.spans) > 1 else ""

    def line_of(self, url: str) -> int:
        """Return the line on which an endpoint is written. Raises StopIteration if it is not listed."""
        at = next(start for start, end in self.spans if url in self.text[start:end].split(","))
        return line_at(self.text, at)

    def edited(self, keep: Callable[[str], bool], added: Callable[[Collection[str]], Sequence[str]]) -> str:
        """Return the text with only the endpoints that `keep` accepts, followed by those that `added` returns for them.

        Raises ManifestError if the list would be empty or cannot be edited.
        """
        kept = [url for url in self.urls if keep(url)]
        urls = (*kept, *added(kept))
        if urls == self.urls:
            return self.text
        if self.uneditable or not urls:
            raise ManifestError(self.uneditable or f"{SERVERS} would have no endpoints.")
        start, end = self.spans[0]
        return self.text[:start] + ",".join(urls) + self.text[end:]


def parse(text: str) -> ApiManifest | None:
    """Parse kube-apiserver.yaml; return None if it has no `--etcd-servers`."""
    matches = _occurrences(text, SERVERS)
    urls = tuple(dict.fromkeys(url for match in matches for url in match[1].split(",") if url))
    return ApiManifest(text, urls, tuple(match.span(1) for match in matches)) if urls else None
