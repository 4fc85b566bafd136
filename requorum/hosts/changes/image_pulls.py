"""Keep a unit from pulling its image when Requorum starts it. A pull could change etcd's version, or fail in an outage.

The unit's commands are copied on the host, because they may contain secrets, and Quadlet may just have generated them.
"""

from __future__ import annotations

import shlex

PULL_COMMAND = r"(\bdocker|\bpodman)(\s+image)?\s+pull\s"
PULL_OPTION = r"""--pull(=|\s+)("(always|newer)"|'(always|newer)'|always|newer)"""
"""Python and sed read both expressions alike."""

CONTAINERS_CONF = "/etc/containers/containers.conf"

_COMMANDS = r"/^\s*[#;]/d; :a; /\\$/ { N; s/\n\s*[#;].*//; s/\\\n/ /; ba }; /^\s*ExecStart(Pre)?\s*=/p"
_EDITS = f"s,([[:alnum:]_./][[:alnum:]_./+@-]*)?{PULL_COMMAND},/bin/true ,g; s/{PULL_OPTION}/--pull=missing/g"

WITHOUT_PULLS = rf"""without_pulls() {{  # if unit $1 would pull an image that is present, prints directives against that
  local old new edits={shlex.quote(_EDITS)}
  ! grep -qsE '^\s*pull_policy\s*=.*(always|newer)' {CONTAINERS_CONF}{{,.d/*.conf}} ||
    edits+='; s/\bpodman\s+(\S+\s+)*run\s/&--pull=missing /'
  old=$(systemctl cat "$1" 2>/dev/null | tr -d '\r' | sed -nE {shlex.quote(_COMMANDS)})
  new=$(sed -E "$edits" <<< "$old") || return 1
  [ "$old" = "$new" ] || printf '%s\n' ExecStartPre= ExecStart= "$new"
}}
"""
"""Shell: `without_pulls UNIT`."""
