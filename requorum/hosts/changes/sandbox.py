"""Shell code for a sandbox etcd, which is forced on a copy of a member's data, queried once, and removed.

It runs in its own network namespace with only a loopback interface, because a forced etcd adds its old peers before it
drops them, and would contact them. It runs as the data's owner, outside the data directory and under another process name,
so that it is not mistaken for the member. It is always stopped and removed afterwards. What a killed run leaves behind is
found by its working directory.
"""

from collections.abc import Sequence

from requorum.common.shell import assign, call, sh, shell_script
from requorum.etcd.storage.expected_state import WITH_LEASES
from requorum.hosts.changes.base import define
from requorum.hosts.launchers.facts.runtime import ETCD, FIND, TOOLS
from requorum.remote.probes.disk import MEASURE
from requorum.run.change import ChangeFailedError

SECONDS = 60
"""How long a sandbox etcd may run, apart from the time to load its database."""

NAME = "requorum-try"
"""The sandbox's process name, which a search for `etcd` does not match."""

ENDED = "the sandbox etcd exited:"
"""The first line of the error if the sandbox exits before it has responded."""

STOP = shell_script("hosts/changes/sandbox_stop.sh")
"""Defines the shell functions `stop` and `clean`, for the sandbox in `$scratch`."""

SAME = FIND + ETCD + shell_script("hosts/changes/sandbox_version.sh")
"""Defines the shell function `same_etcd VERSION`, which needs `TOOL`."""

INSIDE = shell_script("hosts/changes/sandbox_run.sh") + assign(sandbox_process_name=NAME, sandbox_ended_line=ENDED)
"""Defines the shell functions that `answer` and `run_to_end` need."""

CERTIFICATE, KEY = "root.crt", "root.key"
"""The files in the sandbox directory with which `ask` connects if `$endpoint` is HTTPS. The certificate is its own CA."""

_ENDPOINT = "http://127.0.0.1:2379"
_SPARE = 256 << 20


def failure(reason: str) -> ChangeFailedError:
    """Return the error of a change that has worked only on a copy of the survivor's data."""
    return ChangeFailedError(f"{reason}\nThe survivor's own data was not changed.")


def prepare(scratch: str, owner: str, version: str, loading: int) -> str:
    """Return shell code that creates the empty sandbox directory, arranges its removal, and sets `$etcd` and `$etcdctl`.

    It needs `SAME`, `STOP` and the function `tool`.

    Args:
        scratch: The sandbox directory, quoted.
        owner: A quoted path whose owner the sandbox runs as.
        version: The etcd version that will later run on this data.
        loading: Extra seconds to load the database.
    """
    functions = shell_script("hosts/changes/sandbox_prepare.sh")
    return sh(t"""{functions:raw}export scratch={scratch:raw} limit={SECONDS + loading:raw}
prepare_sandbox_directory {owner:raw} {version} || return 1""")


def require_room(disk: str, database: int) -> str:
    """Return shell code that protects the host's own services from a sandbox with `disk` bytes, a shell expression.

    It fails if the disk is short, or the memory for a `database` of that size. The kernel would kill the sandbox first.
    """
    return f"""{MEASURE}
measure "$scratch" && ((free >= {disk} + {_SPARE})) || {{ echo "too little disk space for a sandbox" >&2; return 1; }}
((memory < 0 || memory >= {database // 4 + _SPARE})) || {{ echo "too little memory for a sandbox" >&2; return 1; }}
echo 1000 > /proc/self/oom_score_adj"""


def copy(snap: str, wal: str, database: str = "", to: str = "$scratch/data") -> str:
    """Return shell code that copies a member's data, by default into the sandbox.

    `snap`, `wal` and `database` are quoted paths, and `database` replaces the one in `snap`. The shell expands `to`.
    """
    functions = shell_script("hosts/changes/sandbox_copy.sh")
    return f'{functions}copy_data_for_sandbox {snap} {wal} "{to}" {database} || return 1'


def keep(data: str, name: str, client_urls: Sequence[str]) -> str:
    """Return shell code that makes the sandbox run on the quoted directory `data`, which outlasts it.

    The data must be that of a single member, unless the flags force etcd. It publishes that member's name and client
    URLs, and is stopped cleanly.
    """
    return sh(t"""export kept_data={data:raw} kept_name={name} kept_urls={",".join(client_urls)}
chown -R "$uid:$gid" "$kept_data" || return 1""")


def answer(flags: str = "", tls_if: str = "false", *, syncs: bool = True) -> str:
    """Return shell code that starts etcd on the copy, and saves the output of the function `ask` in `$scratch/answer`.

    If the shell condition `tls_if` succeeds, `ask` must connect with CERTIFICATE, and is then the user root.
    Without `syncs`, etcd 3.4.10 and later do not flush the copy to the disk, and its files must not be used afterwards.
    """
    return (
        shell_script("hosts/changes/sandbox_tls.sh")
        + f"export {assign(flags=flags, no_sync=not syncs, endpoint=_ENDPOINT)}"
        + f"if {tls_if}; then {call('enable_sandbox_tls', CERTIFICATE, KEY)} || return 1; fi\n"
        + f"{_start('stop', 'ask')} || return 1"
    )


def run_to_end(flags: str) -> str:
    """Return shell code that runs etcd on data that makes it stop, and ends with its exit code.

    That code is 124 or 137 if the time was up. etcd's log is in `$scratch/log`.
    """
    return f"export {assign(flags=flags, stops_itself=True, endpoint=_ENDPOINT)}{_start()}"


def _start(*functions: str) -> str:
    """Return shell code that runs the sandbox, in which these further shell functions are defined."""
    return call("install_sandbox_etcd", TOOLS) + " || return 1\n" + call("enter_sandbox_namespaces", *functions)


# Queries for the v3 keys. Each defines the function `ask`. Its helpers are defined inside it, because only `ask`
# is passed to the sandbox's shell.

PAGE = 20_000
"""The number of keys in one answer. etcd loads their values too, and before 3.5 walks all later keys for each page."""


CONNECT = (
    "\nset -o pipefail\nlocal tls=() launch= status revision\n"
    + shell_script("hosts/changes/sandbox_request.sh")
    + call("choose_sandbox_tls_options", CERTIFICATE, KEY)
)
"""The beginning of an `ask`. It defines `request`, which runs etcdctl, and `read_revision`, which sets `$revision`."""


ALL_KEYS = define(
    "ask",
    CONNECT,
    shell_script("hosts/changes/sandbox_keys.sh"),
    call("print_all_sandbox_keys", f"--limit={PAGE}", WITH_LEASES),
)
"""Prints the revision, and then every key at that revision, one page on each line."""


def changes_since(revision: int) -> str:
    """Return the `ask` that answers `PendingWrites.queries`, which must be in the file `queries`.

    It then prints the revision, and every event above `revision` up to that, without values.
    """
    functions = shell_script("hosts/changes/sandbox_events.sh")
    return define("ask", CONNECT, functions, call("print_sandbox_changes", revision))
