"""`requorum init`: write an inventory."""

import argparse
import sys
from functools import partial

from requorum.cli.parser import USAGE_ERROR, Parser, path_argument
lazy from requorum.cli.init.command import Request, default_cluster, init
lazy from requorum.inventory.init_errors import InitError, MemberListError
lazy from requorum.plugin.output.layout import wrap
lazy from requorum.statefulset.init import init_statefulset

SUMMARY = "write an inventory"
USAGE = """\
%(prog)s [--from-host [USER@]HOST[:PORT] | --local |
                     --from-ansible FILE | --statefulset NAMESPACE/NAME] [options]"""
DETAILS = """\
Write a commented inventory. Without a source, write a template to edit.
Changes nothing on the hosts, and never overwrites a file. Ends with the command
to run next: `requorum plan`, or `requorum check` if the cluster is healthy."""
EXAMPLES = """\
examples:
  requorum init --from-host ops@etcd-0.example.com -o prod.yaml
  requorum init --local -o prod.yaml
  requorum init --from-ansible hosts.ini -o prod.yaml
  requorum init --statefulset milvus/milvus-etcd -o prod.yaml
  requorum init --from-host '[2001:db8::10]:2222' --identity-file ~/.ssh/etcd
"""
_FAILED = 1
_FOR_STATEFULSETS = ("context", "tools_image")
_FOR_HOSTS = ("unit", "user", "identity_file", "known_hosts", "ask_pass", "ask_become_pass", "no_connect")


class _InOrder(argparse.Action):
    """Collect several options in one list, because `--on` applies to those that follow it."""

    def __call__(
        self,
        parser: argparse.ArgumentParser,
        namespace: argparse.Namespace,
        values: object,
        option_string: str | None = None,
    ) -> None:
        namespace.launch_options += ((self.option_strings[0], values),)


def add_arguments(parser: Parser) -> None:
    source = parser.add_mutually_exclusive_group()
    source.add_argument("--from-host", metavar="HOST", help="read the member list on one host, even without quorum")
    source.add_argument("--local", action="store_true", help="read it on this machine, which then needs no SSH")
    source.add_argument("--from-ansible", metavar="FILE", type=path_argument, help="read an Ansible inventory")
    source.add_argument("--statefulset", metavar="NAMESPACE/NAME", help="use this StatefulSet, through kubectl")
    add = parser.add_argument
    add("-o", "--output", metavar="FILE", type=path_argument, default="requorum.yaml", help="default: %(default)s")
    add("--cluster", metavar="NAME", help="the cluster's name (default: from the file names)")
    add("--context", metavar="NAME", help="kubectl's context (default: the current one)")
    add("--tools-image", metavar="IMAGE", help="a static BusyBox, if etcd's image has no shell")
    add("--group", metavar="NAME", help="the Ansible group of the etcd hosts (default: etcd)")
    add("--unit", metavar="NAME", help="etcd's systemd service, if a host has several")
    add_in_order = partial(add, action=_InOrder, dest="launch_options", default=())
    add_in_order("--start-command", metavar="CMD", help="how to start etcd, if that is not recognized")
    add_in_order("--stop-command", metavar="CMD", help="how to stop it")
    add_in_order("--log-file", metavar="PATH", help="etcd's log on the hosts, if it is not found")
    add_in_order("--setting", metavar="NAME=VALUE", help="a flag of etcd that cannot be observed")
    add_in_order("--on", metavar="HOST", help="limit the above four, after it, to this host")
    add("-u", "--user", metavar="USER", help="the SSH user for all hosts")
    add("--identity-file", metavar="FILE", type=path_argument, help="the SSH private key for all hosts")
    add("--known-hosts", metavar="FILE", type=path_argument, help="the file with the hosts' keys")
    parser.add_options("ask-pass", "ask-become-pass")
    add("--no-connect", action="store_true", help="contact no host; infer sudo from the user")


def run(args: argparse.Namespace) -> int:
    for name in _FOR_STATEFULSETS if args.statefulset is None else _FOR_HOSTS:
        if getattr(args, name):
            relation = "needs" if args.statefulset is None else "does not apply to"
            args.parser.error(f"--{name.replace('_', '-')} {relation} --statefulset.")
    if args.statefulset is not None and args.launch_options:
        args.parser.error(f"{args.launch_options[0][0]} does not apply to --statefulset.")
    if args.group is not None and args.from_ansible is None:
        args.parser.error("--group needs --from-ansible.")
    if args.no_connect and args.from_host is not None:
        args.parser.error("--from-host has to contact the host. Leave out --no-connect.")
    if args.no_connect and args.local:
        args.parser.error("--local has to inspect this machine. Leave out --no-connect.")
    request = Request(**{name: getattr(args, name) for name in Request.__dataclass_fields__})
    try:
        if args.statefulset is None:
            init(request, lambda text: print(text, flush=True))
        else:
            cluster = default_cluster(request) if args.cluster is None else args.cluster
            print(init_statefulset(args.statefulset, args.context, args.tools_image or "", cluster, args.output))
    except InitError as error:
        sys.stderr.write(wrap(f"{error}\nNo file was written.", "ERROR: ") + "\n")
        return _FAILED if isinstance(error, MemberListError) else USAGE_ERROR
    return 0
