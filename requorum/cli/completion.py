"""`requorum completion`: print a completion script for a shell."""

import argparse
import sys
from collections.abc import Iterator

lazy import shtab

from requorum.cli.explain import read_explanations, read_verdicts
from requorum.cli.parser import Parser

SUMMARY = "print a shell completion script"
DETAILS = "Print a script that completes commands, options, problem codes and file names."
EXAMPLES = """\
examples:
  eval "$(requorum completion bash)"    # in ~/.bashrc
  eval "$(requorum completion zsh)"     # in ~/.zshrc, after compinit
  requorum completion fish > ~/.config/fish/completions/requorum.fish
"""


def add_arguments(parser: Parser) -> None:
    parser.add_argument("shell", choices=("bash", "zsh", "fish"), help="the shell that will load the script")


def run(args: argparse.Namespace) -> int:
    """Print the script. An option whose value is called FILE or DIR completes such names."""
    paths = dict.fromkeys(("FILE", "SNAPSHOT", "PATH", "OLD", "NEW"), shtab.FILE) | {"DIR": shtab.DIRECTORY}
    for action in _actions(args.root_parser):
        if action.metavar in paths:
            vars(action)["complete"] = paths[action.metavar]
        elif action.metavar == "CODE":
            action.choices = sorted(read_explanations() | read_verdicts())
    sys.stdout.write(shtab.complete(args.root_parser, args.shell) + "\n")
    return 0


def _actions(parser: argparse.ArgumentParser) -> Iterator[argparse.Action]:
    for action in parser._actions:
        yield action
        if isinstance(action, argparse._SubParsersAction):
            for subparser in action.choices.values():
                yield from _actions(subparser)
