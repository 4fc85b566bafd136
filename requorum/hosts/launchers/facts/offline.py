"""Advise the operator of a deployment that Requorum cannot recover in place.

Invariant: the state of such a cluster is unknown. So advice that loses data states its condition, and follows the milder ways.
"""

import posixpath
import re
import shlex

from requorum.common import invocation
from requorum.common.shell import sh
from requorum.etcd.config import bitnami
from requorum.etcd.config.compose.project import Created
from requorum.etcd.config.model import host_path
from requorum.etcd.config.values import default_data_dir, parse_flags

GUIDE = "docs/guides/files.md"
DISTRIBUTIONS_GUIDE = "docs/guides/k3s.md"
_UNKNOWN = "DATA_DIR"
REPLACE_MEMBER = (
    "Replace only the failed members, one at a time, with `etcdctl member remove` and `member add` "
    "(https://etcd.io/docs/latest/op-guide/runtime-configuration/)."
)
RESTORE_SNAPSHOT = (
    "Use `etcdutl snapshot restore` with a new `--initial-cluster-token` "
    "(https://etcd.io/docs/latest/op-guide/recovery/)."
)


def salvage_command(*paths: str) -> str:
    """Return the command that makes a snapshot of these paths. An unknown one is empty, and gets a placeholder."""
    named = dict.fromkeys(path or _UNKNOWN for path in paths or ("",))
    return invocation.subcommand(shlex.join(["salvage", *named, "-o", "snapshot.db"]))


def advise_salvage(*paths: str) -> str:
    return (
        f"To make a snapshot from etcd's data, run this on the host while etcd is stopped, or on a copy ({GUIDE}):\n"
        f"  {salvage_command(*paths)}"
    )


def advise_while_serving(replace: str = REPLACE_MEMBER) -> str:
    """Return the ways that lose nothing. `replace` says how a failed member is replaced."""
    return (
        "First start any member that is only stopped. "
        f"If the cluster has quorum then, nothing is lost, and no restore is needed. {replace}"
    )


def advise_by_hand(*paths: str, replace: str = REPLACE_MEMBER, restore: str = RESTORE_SNAPSHOT) -> str:
    """Return the ways to recover without Requorum, from the mildest to the one that can lose data.

    Args:
        paths: The data directories on the host, as for `salvage_command`.
        replace: How a failed member is replaced while the others serve.
        restore: How a snapshot is restored.
    """
    return (
        f"{advise_while_serving(replace)}\n"
        f"If quorum is lost for good, the members' data is usually newer than any backup. {advise_salvage(*paths)}\n"
        f"Only then restore the newest snapshot, which loses every later write. {restore}"
    )


def advise_talos(address: str) -> str:
    """Return the advice for a host without SSH. Talos has none, so it cannot be recognized."""
    copy = sh(t"talosctl -n {address} copy /var/lib/etcd etcd-data")
    return (
        f"If the host runs Talos, which has no SSH, see {DISTRIBUTIONS_GUIDE}. If the cluster has quorum, replace only the "
        "failed nodes. If quorum is lost for good, make a snapshot from a copy of the data:\n"
        f"  {copy}\n"
        f"  {salvage_command('etcd-data')} --bump"
    )


def find_data_dir(created: Created) -> str:
    """Return the host path of a container's data directory; empty if its command and variables do not show it."""
    return host_path(find_inner_data_dir(created) or bitnami.DATA_DIR, created.mounts)


def find_inner_data_dir(created: Created) -> str:
    """Return the path of the data directory in a container; empty if its command and variables do not show it."""
    path = created.environment.get("ETCD_DATA_DIR", "")
    if bitnami.ENTRY_SCRIPT in created.words:  # It ignores the variable.
        path = bitnami.DATA_DIR
    path = find_flag(created, "data-dir") or path
    if not path and _has_default_data_dir(created):
        path = default_data_dir(find_flag(created, "name") or created.environment.get("ETCD_NAME", ""))
    if not path or "$" in path:
        return ""
    return posixpath.normpath(posixpath.join(created.directory or "/", path))


def _has_default_data_dir(created: Created) -> bool:
    """Return whether neither a script nor a configuration file can set the data directory."""
    is_direct = posixpath.basename("".join(created.words[:1])) == "etcd"
    return is_direct and not find_flag(created, "config-file") and "ETCD_CONFIG_FILE" not in created.environment


def find_flag(created: Created, name: str) -> str:
    """Return the value of a flag in a container's command, or in a script within it; empty if there is none."""
    in_script = re.findall(rf"""(?:^|\s)--?{name}[= ]+["']?([^\s"';]+)""", " ".join(created.words))
    return parse_flags(created.words).get(name) or "".join(in_script[-1:])
