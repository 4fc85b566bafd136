"""Keep a unit from pulling its image when Requorum starts it. A pull could change etcd's version, or fail in an outage.

The unit's commands are copied on the host, because they may contain secrets, and Quadlet may just have generated them.
"""

from requorum.common.shell import assign, shell_script

PULL_COMMAND = r"(\bdocker|\bpodman)(\s+image)?\s+pull\s"
PULL_OPTION = r"""--pull(=|\s+)("(always|newer)"|'(always|newer)'|always|newer)"""
"""Python and sed read both expressions alike."""

CONTAINERS_CONF = "/etc/containers/containers.conf"

_EDITS = f"s,([[:alnum:]_./][[:alnum:]_./+@-]*)?{PULL_COMMAND},/bin/true ,g; s/{PULL_OPTION}/--pull=missing/g"

_VARIABLES = assign(image_pull_edits=_EDITS, containers_conf=CONTAINERS_CONF)

WITHOUT_PULLS = shell_script("hosts/changes/image_pulls.sh") + _VARIABLES
"""Shell: `without_pulls UNIT`."""
