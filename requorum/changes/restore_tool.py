"""Shell code that runs `snapshot restore` with the program that suits the host's etcd."""

from __future__ import annotations

from requorum.etcd.versions import capabilities


def define_restore(etcd_version: str) -> str:
    """Return the shell function `restore ARGUMENTS...`, which runs `snapshot restore`. It needs the function `tool`.

    etcdutl is used only for a version that comes with it: a newer one on the host may write what this etcd cannot read.
    """
    can = capabilities(etcd_version)
    programs = ["etcdutl"] * can.has_etcdutl + ["etcdctl"] * (not can.needs_etcdutl)
    return f"""restore() {{
  local program
  program=$({" || ".join(f"tool {name}" for name in programs)}) || {{
    echo "expected {" or ".join(programs)} on this host; found none" >&2; return 127; }}
  ETCDCTL_API=3 "$program" snapshot restore "$@"
}}"""
