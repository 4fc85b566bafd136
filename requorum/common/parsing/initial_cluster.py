"""Find etcd's `initial-cluster` setting in the text of any kind of configuration file."""

import re

_SETTING = re.compile(
    r"""((?:ETCD_INITIAL_CLUSTER=|-initial-cluster(?:=|[ \t]+)|initial-cluster["']?:[ \t]*)["']?)([^\s"';\\]+)"""
)


def with_sorted_members(text: str) -> str:
    """Sort the members in `initial-cluster`. Their order follows their IDs, which etcd assigns when they join."""
    return _SETTING.sub(lambda match: match[1] + ",".join(sorted(match[2].split(","))), text)
