"""Resolve and dial a name as a host's etcd does."""

from requorum.common.shell import shell_script

NAMES = shell_script("remote/probes/container.sh") + shell_script("remote/probes/names.sh")
"""Shell: `addresses_for NAME`, `dial SECONDS HOST PORT` and `with_names PROGRAM...`. They change nothing on the host.

They resolve a name as the host's etcd does. A container may define names that its host does not know.
`with_names` also enters the container's network if the member has no client port on the host.
"""
