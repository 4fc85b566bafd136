"""Parse the command line, and run its subcommand.

Each subcommand has a module, named in `COMMANDS`, with the texts of its help, `add_arguments(parser)`, and `run(args)`,
which returns the exit code. These modules are imported for `--help`, so they import anything slow inside `run`.
"""

import sys
from collections.abc import Sequence

from requorum import __version__
from requorum.audit import stdout
from requorum.cli import (
    backup,
    completion,
    diff,
    explain,
    extract,
    get,
    history,
    inspect,
    json_output,
    pytest_run,
    report,
    salvage,
    verify,
)
from requorum.cli.init import arguments as init
from requorum.cli.parser import USAGE_ERROR, Parser
from requorum.cli.suggestions import suggest_command, suggest_option
from requorum.common import bundle, invocation
from requorum.common.request import Request

COMMANDS = {
    "init": init,
    "plan": pytest_run,
    "recover": pytest_run,
    "abort": pytest_run,
    "check": pytest_run,
    "backup": backup,
    "inspect": inspect,
    "get": get,
    "diff": diff,
    "history": history,
    "salvage": salvage,
    "explain": explain,
    "verify": verify,
    "extract": extract,
    "report": report,
    "completion": completion,
}
"""The module of each subcommand, in the order of the help."""

_EPILOG = f"""\
in an outage:
  requorum init --from-host root@etcd-0 -o prod.yaml
  requorum plan -i prod.yaml
  requorum recover -i prod.yaml

`requorum COMMAND --help` lists the options of a command.
The guide is docs/guides/outage.md, and example inventories are in
inventories/. Both are in {bundle.ROOT}
"""
_ONLY_PRINT = ("inspect", "get", "history", "explain", "completion")
"""The subcommands that have failed if their output is lost. The exit code of any other is about its work."""
_MODE_FLAGS = {"--plan": "plan", "--abort": "abort"}
"""Options of the pytest form that are subcommands here."""


def build_parser() -> Parser:
    parser = Parser(prog="requorum", description="Recover etcd clusters and their data.", epilog=_EPILOG)
    parser.add_argument("--version", action="version", version=f"requorum {__version__}")
    subparsers = parser.add_subparsers(title="commands", metavar="COMMAND", required=True)
    for name, module in COMMANDS.items():
        if module is pytest_run:
            subparser = subparsers.add_parser(name, **pytest_run.describe(name))
            pytest_run.add_arguments(subparser, name)
        else:
            texts = {"usage": getattr(module, "USAGE", None), "description": module.DETAILS, "epilog": module.EXAMPLES}
            subparser = subparsers.add_parser(name, help=module.SUMMARY, **texts)
            module.add_arguments(subparser)
        subparser.set_defaults(run=module.run, parser=subparser, root_parser=parser)
    return parser


def dispatch(words: list[str], program: Sequence[str]) -> int:
    """Run the command and return its exit code.

    Args:
        program: the words that the operator typed before the arguments.
    """
    stdout.guard()
    own = words[: words.index("--")] if "--" in words else words
    if json_output.OPTION in own and own[0] != "help" and not {"-h", "--help", "--version"} & {*own}:
        command = own[0] if own[0] in COMMANDS else ""
        return json_output.run_with_document(command, lambda document: _run(words, program, document))
    return _run(words, program, {})


def _run(words: list[str], program: Sequence[str], document: json_output.Document) -> int:
    parser = build_parser()
    if not words:
        parser.print_help(sys.stderr)
        return USAGE_ERROR
    if words[0] == "help":
        words = [*words[1:2], "--help"]
    elif words[0].startswith("-") and words[0] not in ("-h", "--help", "--version"):
        parser.error(f"The command comes before {words[0]}, as in `requorum check -i prod.yaml`.")
    if not words[0].startswith("-") and words[0] not in COMMANDS:
        parser.error(f"invalid choice of command: {words[0]!r}\n       {suggest_command(words[0], COMMANDS)}")
    end = words.index("--") if "--" in words and words[0] not in ("get", "diff", "explain") else len(words)
    args, unknown = parser.parse_known_args(get.resolve_switches(words) if words[0] == "get" else words[:end])
    args.document = document
    if "pytest_arguments" in args:
        args.pytest_arguments = words[end + 1 :]
        for flag in _MODE_FLAGS.keys() & {*unknown, *args.pytest_arguments}:
            args.parser.error(f"{flag} is not an option here. Use `requorum {_MODE_FLAGS[flag]}`.")
    else:
        unknown += words[end + 1 :]
    if unknown:
        message = [f"unrecognized arguments: {' '.join(unknown)}"]
        if suggestion := suggest_option(words[0], unknown, args.parser):
            message.append(suggestion)
        elif "pytest_arguments" in args and unknown[0].startswith("-"):
            message.append("Options for pytest go after `--`.")
        args.parser.error("\n       ".join(message))
    with invocation.remembering(Request(typed=(*program, *words))):
        code = int(args.run(args))
    sys.stdout.flush()
    has_lost_text = isinstance(sys.stdout, stdout.GuardedOutput) and sys.stdout.has_lost_text
    if has_lost_text and words[0] in _ONLY_PRINT:
        return code or 1
    return code
