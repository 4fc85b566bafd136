"""The names of etcd's settings."""

import re

from requorum.common.parsing.secrets import HARMLESS_SETTINGS

_OTHER_SETTINGS = re.compile(
    r"(peer-)?(client-)?(cert|key|crl)-file|(initial-cluster|auth)-token(-ttl)?|listen-client-http-urls|cors|max-learners"
    r"|(discovery|experimental|proxy|backend|grpc-keepalive)(-[a-z0-9-]+)?|tls-m(in|ax)-version|feature-gates"
    r"|(peer|client)-cert-allowed-(cn|hostname)|enable-grpc-gateway|host-whitelist|v2-deprecation|unsafe-no-fsync"
)
"""Settings whose values are not on the allow-list. A variable of any other setting is passed over, and never edited."""


def is_setting(name: str) -> bool:
    """Return whether etcd has such a setting. Operators also name their own variables `ETCD_*`, such as `ETCD_OPTS`."""
    return name in HARMLESS_SETTINGS or bool(_OTHER_SETTINGS.fullmatch(name))
