"""The values of etcd's settings, and their defaults. Booleans and numbers are read as Go's `strconv` reads them."""

import re
from collections.abc import Mapping, Sequence

TRUE_SPELLINGS = ("1", "t", "T", "TRUE", "true", "True")
FALSE_SPELLINGS = ("0", "f", "F", "FALSE", "false", "False")
DEFAULT_QUOTA = 2 << 30
UNLIMITED_QUOTA = 1 << 63
DEFAULT_NAME = "default"
LOCAL_CLIENT_URL = "http://localhost:2379"
LOCAL_PEER_URL = "http://localhost:2380"
PEER_URLS = "initial-advertise-peer-urls"
IDENTITY = ("name", PEER_URLS)
"""The settings that no two members share."""
FORCE_TURNED_OFF = r"""force[-_]new[-_]cluster(=|["']?: *)["']?(0|f|false)\b"""
FORCE_MENTIONED = r"""force[-_]new[-_]cluster["']?(=["']?[^"']|[^=]|$)"""
"""A line may force etcd if this matches once `FORCE_TURNED_OFF` is removed. Both are also for sed and grep. Ignore case."""
TLS_FILES = ("cert-file", "key-file", "trusted-ca-file")

FLAG = re.compile(r"--?([a-z][\w-]*)(=?)")
_POD_REFERENCE = re.compile(r"\$\$|\$\(([\w.-]+)\)")
_INTEGER = re.compile(r"[+-]?[0-9][0-9a-fA-FxXoO_]*")
_LEADING_ZERO = re.compile(r"^([+-]?)0(?=[0-9_])")


def parse_flags(words: Sequence[str]) -> dict[str, str]:
    """Return the last value of each flag. One that no value follows is a boolean one."""
    flags = {}
    for word, following in zip(words, (*words[1:], None), strict=False):
        if flag := FLAG.match(word):
            if flag[2]:
                flags[flag[1]] = word[flag.end() :]
            else:
                flags[flag[1]] = "true" if following is None or FLAG.match(following) else following
    return flags


def expand_in_pod(text: str, variables: Mapping[str, str]) -> str:
    """Replace `$(NAME)` as Kubernetes does. It leaves a variable that it does not know, and turns `$$` into `$`."""
    return _POD_REFERENCE.sub(lambda match: variables.get(match[1], match[0]) if match[1] else "$", text)


def is_true(text: str) -> bool:
    """Return whether a value turns a boolean setting on."""
    return text in TRUE_SPELLINGS


def is_off(text: str) -> bool:
    """Return whether a boolean setting is unset or false. etcd exits on a value such as `yes`, which is neither."""
    return not text or text in FALSE_SPELLINGS


def parse_integer(text: str) -> int | None:
    """Return the value of a numeric setting, or None if it is not a number. A leading zero makes it octal."""
    if not _INTEGER.fullmatch(text):
        return None
    try:
        return int(_LEADING_ZERO.sub(r"\g<1>0o", text), 0)
    except ValueError:
        return None


def parse_quota(text: str) -> int:
    """Return the quota in bytes for a value of `quota-backend-bytes`. A negative one turns the quota off."""
    quota = parse_integer(text) or DEFAULT_QUOTA
    return UNLIMITED_QUOTA if quota < 0 else quota


def split_urls(value: str) -> tuple[str, ...]:
    """Return the URLs of a comma-separated list, without trailing slashes."""
    return tuple(url.strip().rstrip("/") for url in value.split(",") if url.strip())


def parse_initial_cluster(value: str) -> tuple[tuple[str, str], ...]:
    """Return the pairs of name and peer URL, in the order written."""
    pairs = (item.partition("=") for item in value.split(",") if item)
    return tuple((name.strip(), url.strip()) for name, _, url in pairs)


def default_data_dir(name: str) -> str:
    """Return the data directory of a member that sets none. It is relative to etcd's working directory."""
    return f"{name or DEFAULT_NAME}.etcd"


def default_wal_dir(data_dir: str) -> str:
    return f"{data_dir}/member/wal"
