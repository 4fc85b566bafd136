"""The deny-list, which removes recognisable secrets from free text. `common.parsing.secrets` has the allow-list."""

import base64
import binascii
import re

from requorum.common.parsing.identity import AGE_SECRET
from requorum.common.parsing.urls import HIDDEN, without_credentials

# Each pattern starts with a rare token for speed, because all recorded text passes through all of them.
# A block without its END line is hidden to the end of the text: the output may have been truncated.
_PEM = re.compile(r"-----BEGIN (?P<kind>[A-Z0-9 ]*PRIVATE KEY)-----.*?(?:-----END (?P=kind)-----|\Z)", re.DOTALL)
# Base64 as in a kubeconfig's client-key-data or a Secret.
_BASE64 = re.compile(r"[A-Za-z0-9+/]{16,}={0,2}")
# Base64 of "-----BEGIN " in the middle of a token, such as after a slash or a literal "\n".
_PEM_BASE64 = re.compile(r"LS0tLS1CRUdJTi[A-Za-z0-9+/]+={0,2}")
_USER_OPTION = re.compile(r"(--user(?:=|\s+)['\"]?[^\s:'\"]+:)[^\s'\"]+")
_SECRET_OPTION = re.compile(
    r"(--?[a-z-]{0,40}(?:password|passwd|passphrase|secret|token|(?:api|access|secret)-key)(?:=|\s+)['\"]?)[^\s'\"]+",
    re.IGNORECASE,
)
# `ETCD_INITIAL_CLUSTER_TOKEN` only names a cluster, and `ETCD_AUTH_TOKEN` a token type. Neither is a secret.
_VARIABLE = re.compile(
    r"((?:(?:PASS|SECRET|CREDENTIAL)[A-Z0-9_]{0,40}|_PWD?|APIKEY|_KEY(?<!\bFLANNEL_ETCD_KEY)(?:_ID)?"
    r"|TOKEN(?<!\bETCD_INITIAL_CLUSTER_TOKEN)(?<!\bETCD_AUTH_TOKEN))['\"]?(?:\s*=\s*|: +))"
    r"(?:'[^']*'|\"[^\"]*\"|[^\s\0'\"]+)"
)
_LOWER_CASE = re.compile(
    r"((?:(?:password|passwd|passphrase|secret)\w{0,40}|_pass|_token|(?:api|access|private)_?key)['\"]?(?: ?= ?|: +))"
    r"(?:'[^']*'|\"[^\"]*\"|[^\s\0'\"]+)"
)
_SENTENCE = re.compile(r"(^[ \t]{0,200}#.{0,200}?\b(?:[Pp]assword|[Pp]assphrase) is )\S.*", re.MULTILINE)
_ETCDCTL_USER = re.compile(r"(ETCDCTL_USER\s*=\s*['\"]?[^\s\0:'\"]+:)[^\s\0'\"]+")
_YAML = re.compile(
    r"(^[ \t]{0,400}(?:-[ \t]{0,200})?['\"]?(?:password|token|clientSecret|client-secret|bindPassword)['\"]?\s*:\s+)\S.*$",
    re.IGNORECASE | re.MULTILINE,
)
_BEARER = re.compile(r"(Authorization:\s*(?:Bearer|Basic)\s+)[^\s'\"]+", re.IGNORECASE)


def _hide_base64(match: re.Match[str]) -> str:
    encoded = match.group()
    try:
        decoded = base64.b64decode(encoded[: len(encoded) // 4 * 4])  # the end may have been truncated
    except binascii.Error:
        return encoded
    text = decoded.decode("utf-8", errors="replace")
    return HIDDEN if _redact_plain(text) != text else encoded


def redact(text: str) -> str:
    """Return the text with private keys, passwords and tokens replaced by ``[redacted]``.

    Identifiers such as `ETCD_INITIAL_CLUSTER_TOKEN` are kept, and so are certificates, which are public.
    """
    for pattern in (_BASE64, _PEM_BASE64):
        text = pattern.sub(_hide_base64, text)
    return _redact_plain(text)


def _redact_plain(text: str) -> str:
    text = AGE_SECRET.sub(HIDDEN, _PEM.sub(HIDDEN, text))
    for pattern in (_USER_OPTION, _SECRET_OPTION, _VARIABLE, _LOWER_CASE, _SENTENCE, _ETCDCTL_USER, _YAML, _BEARER):
        text = pattern.sub(rf"\g<1>{HIDDEN}", text)
    return without_credentials(text)
