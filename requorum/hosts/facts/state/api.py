"""Ask a host's member for its member list, its status, its health and its hash."""

from dataclasses import replace

from requorum.common.shell import shell_script
from requorum.etcd.api.responses import Api, denial_in, parse_list, parse_status
from requorum.hosts.facts.shell import CTL
from requorum.hosts.facts.state.key_pages import PAGES
from requorum.hosts.launchers.facts.process import IS_RUNNING
from requorum.hosts.launchers.facts.runtime import FIND

NOT_ACCEPTING = shell_script("hosts/facts/state/not_accepting.sh")
"""Defines the shell function `is_not_accepting TENTHS`; needs `CTL`.

It relies on a client or an earlier query having tried to connect.
"""

LIST_COMMAND = CTL + "ctl member list -w json"
STATUS_COMMAND = CTL + "ctl endpoint status -w json"
API_COMMAND = (
    "#: member status\n"
    + CTL
    + FIND
    + IS_RUNNING
    + NOT_ACCEPTING
    + shell_script("hosts/facts/state/api.sh")
    + "find_runtime\nprint_member_api\n"
)
"""Reads status, quorum and member list in one command. It stops before any query that would time out without a leader."""
API_AND_HEALTH_COMMAND = f"with_health=yes\n{API_COMMAND}"
"""Also runs `endpoint health`. Its output is only shown to the operator, and no decision depends on it."""


def hash_command(revision: int, *, seconds: int = 60, or_current: bool = True) -> str:
    """Return the command that asks etcd for the hash of its store up to a revision, for `parse_hash`.

    Before 3.4.27 and 3.5.10, etcd refuses to hash at the last compacted revision. If that is the current one, omitting
    the revision works. `or_current` tries that after any failure.
    """
    current = " || said=$(ctl endpoint hashkv -w json)" if or_current else ""
    return f"""{CTL}PATIENCE={seconds}s
said=$(ctl endpoint hashkv --rev={revision} -w json){current} || exit 1
echo "$said"
"""


def checksum_command(revision: int) -> str:
    """Return the command that computes a checksum of all keys at a revision, for `parse_hash`: etcd 3.2 has no `hashkv`.

    It reads the pages' bounds from standard input (`key_pages.encode_bounds`).
    """
    return rf"""{CTL}{PAGES}set -o pipefail
PATIENCE=60s
status=$(ctl endpoint status -w json < /dev/null) && sum=$(pages {revision} | cksum) || exit 1
[[ $status =~ '"cluster_id":'([0-9]+) ]] || {{ echo "no cluster ID in $status" >&2; exit 1; }}
printf '[{{"HashKV":{{"header":{{"cluster_id":%s}},"hash":%s}}}}]\n' "${{BASH_REMATCH[1]}}" "${{sum%% *}}"
"""


def parse_api(output: str, error: str) -> Api:
    """Parse the output and error output of API_COMMAND or API_AND_HEALTH_COMMAND. Raises ValueError if it is malformed."""
    lines = [line.partition("=")[::2] for line in output.splitlines()]
    values = dict(lines)
    if values.keys() - {"status", "linear", "list", "health", "alarm"}:
        raise ValueError(f"expected status, list and linear, found {output[:200]!r}")
    status = parse_status(values["status"]) if values.get("status", "null") not in ("null", "[]") else None
    if status is not None:
        status = replace(status, errors=status.errors + tuple(text for key, text in lines if key == "alarm"))
    return Api(
        members=parse_list(values["list"]) if "list" in values else None,
        status=status,
        linear=values.get("linear") == "yes",
        error=denial_in(error) or error.strip().rpartition("\n")[2],
        # etcdctl logs the attempt in JSON before it prints the result.
        health=tuple(text for key, text in lines if key == "health" and text and not text.startswith("{")),
    )
