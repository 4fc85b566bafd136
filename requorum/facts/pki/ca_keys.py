"""The CA keys that lie beside a CA's certificate, as kubeadm, Kubespray and cfssl leave them. Only public parts are read."""

from __future__ import annotations

import base64
from collections.abc import Sequence
from dataclasses import dataclass

PREFIX = "beside "
"""Every line of COMMAND's output begins with this."""

COMMAND = rf"""type -P openssl > /dev/null || echo "{PREFIX}no-openssl"
seen=$'\n'
for trusted in "$etcd_peer_trusted_ca_file" "$etcd_trusted_ca_file"; do
  [[ $trusted == /* ]] || continue
  for key in {{"${{trusted%.*}}","${{trusted%/*}}"{{,/ca}}/ca,/etc/etcd{{,/ca,/pki,/ssl}}/ca}}{{.key,-key.pem,.key.pem}}; do
    [[ -s $key && $seen != *$'\n'"$key"$'\n'* ]] || continue
    seen+=$key$'\n'
    echo "{PREFIX}key $(openssl pkey -in "$key" -passin pass: -pubout 2>/dev/null | base64 -w0) $key"
  done
done
"""


@dataclass(frozen=True, slots=True)
class CaKey:
    """A file that may be a CA's key. It counts only if it belongs to a CA that the members trust."""

    path: str
    public: bytes
    """The public part, in PEM; empty if openssl cannot read the key unattended."""


def parse(lines: Sequence[str]) -> tuple[tuple[CaKey, ...], bool]:
    """Return the keys in COMMAND's output, and whether the host has openssl. Raises ValueError for a malformed line."""
    keys, has_openssl = [], True
    for line in lines:
        match line.removeprefix(PREFIX).split(" ", 2):
            case ["no-openssl"]:
                has_openssl = False
            case ["key", public, path]:
                keys.append(CaKey(path, base64.b64decode(public, validate=True)))
            case _:
                raise ValueError(f"expected a line about a CA's key, found {line[:200]!r}")
    return tuple(keys), has_openssl
