"""Hide the secrets of an environment in the output of code that has it: a site's step, or a pod's start script.

Such a value can reach any text without its name, so neither the allow-list nor the deny-list would recognize it.
"""

import base64
import json
import os
import re
from collections.abc import Iterator, Mapping
from urllib.parse import quote, quote_plus

from requorum.common.parsing.urls import HIDDEN

_SECRET_NAME = re.compile(r"PASS|SECRET|TOKEN|CREDENTIAL|HOOK|KEY|AUTH|DSN|_PWD?$", re.IGNORECASE)
_RANDOM_WORD = re.compile(r"(?=[\w+=-]*\d)(?=[\w+=-]*[A-Za-z])[\w+=-]{16,}")
"""Looks like a generated token: it is long, and has both digits and letters."""
_URL = re.compile(r"\w+://(?:[^:/@]*:(?P<password>[^/@]*)@)?[^/?]*(?P<rest>.*)")
_SHORTEST = 6
"""A shorter value, such as `1` or `true`, would match ordinary text."""


def hide_environment(text: str, variables: Mapping[str, str] = os.environ) -> str:
    """Return the text without the secrets among these variables, which by default are those of this process."""
    forms: set[str] = set()
    for name, value in variables.items():
        for secret in _find_secrets(name, value.strip()):
            if len(secret) >= _SHORTEST:
                forms.update(_spell(secret))
    # One secret may be a part of another.
    for form in sorted(forms, key=len, reverse=True):
        text = text.replace(form, HIDDEN)
    return text


def _find_secrets(name: str, value: str) -> Iterator[str]:
    if value.startswith("/") and (name.endswith(("FILE", "DIR", "PATH")) or os.path.exists(value)):
        return  # It only says where a secret is.
    if _SECRET_NAME.search(name) or _RANDOM_WORD.fullmatch(value):
        yield value
    # The token of a webhook is in its URL, of which an error may quote only the path.
    if url := _URL.fullmatch(value):
        yield url["password"] or ""
        yield from _RANDOM_WORD.findall(url["rest"])
        if _SECRET_NAME.search(name):
            yield url["rest"]


def _spell(secret: str) -> set[str]:
    """Return the secret as it is, and as it appears in Python, JSON, a shell's quotes, a URL and base64."""
    raw = os.fsencode(secret)
    return {
        secret,
        repr(secret)[1:-1],
        json.dumps(secret)[1:-1],
        secret.replace("'", "'\"'\"'"),
        quote(raw, safe=""),
        quote_plus(raw),
        base64.b64encode(raw).decode().rstrip("="),
    }
