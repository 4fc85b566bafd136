"""`requorum inspect`: describe local files of etcd, and say whether they are intact."""

import argparse
import sys
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path

from requorum.audit.stdout import show
from requorum.cli.json_output import Document, add_option
from requorum.cli.parser import USAGE_ERROR, Parser, identities_of, path_argument
from requorum.cli.reading import PATH_HELP
lazy from requorum.audit.progress_display import ProgressDisplay
lazy from requorum.offline.backups.snapshot_file import SnapshotError
lazy from requorum.offline.salvage.inputs import describe_unopened, open_inputs
lazy from requorum.offline.salvage.inspection import output
lazy from requorum.offline.salvage.inspection.comparison import compare
lazy from requorum.offline.salvage.inspection.histories import Histories
lazy from requorum.offline.salvage.inspection.member import inspect_input
lazy from requorum.offline.salvage.inspection.output import Row, lay_out
lazy from requorum.offline.salvage.inspection.prediction import predict_rescue
lazy from requorum.offline.salvage.inspection.upgrade import warn_of_upgrade

DAMAGED = 1

SUMMARY = "show what a data directory or a snapshot contains"
DETAILS = """\
Show what etcd's files contain, what is damaged, and whether etcd would start.
Given several members, also show which is the newest. This needs no etcd, no
root and no inventory. It changes nothing and prints no values."""
EXAMPLES = """\
exit codes:
  0 intact   1 damaged   4 unusable input

examples:
  requorum inspect /var/lib/etcd
  requorum inspect snapshot.db --json
  requorum inspect etcd-0.tar.gz etcd-1.tar.gz etcd-2.tar.gz
"""


def add_arguments(parser: Parser) -> None:
    add = parser.add_argument
    add("paths", nargs="+", metavar="PATH", type=path_argument, help=PATH_HELP)
    add("--identity", action="append", metavar="FILE", help="decrypt a backup with this private key")
    add_option(parser)


def run(args: argparse.Namespace) -> int:
    identities = identities_of(args)
    try:
        with ProgressDisplay(sys.stderr).running():
            text, document = _inspect(args.paths, identities)
    except SnapshotError as error:
        problem = error.problem
        outcome = "damaged" if problem.code == "snapshot-damaged" else "unusable"
        document = {"class": outcome, "message": problem.summary, "codes": [problem.code], "next": [problem.remedy]}
        first, *rest = problem.remedy.split("\n")
        rows: list[Row] = [(outcome.upper(), f"[{problem.code}] {problem.summary} Nothing was changed.")]
        print(lay_out([*rows, ("next", first), ("", rest)]), file=sys.stderr)
    else:
        show(text)
    args.document.update(document)
    return {"intact": 0, "damaged": DAMAGED, "unusable": USAGE_ERROR}[document["class"]]


def _inspect(paths: Sequence[Path], identities: Sequence[Path]) -> tuple[str, Document]:
    with open_inputs(paths, identities) as sources, ExitStack() as files:
        for source in sources:  # also after an error, which a changing file explains better
            files.callback(source.require_unchanged)
        members = [inspect_input(source, files, with_usage=True) for source in sources]
        comparison = compare(Histories(members))
        is_asked = any(member.may_have_lost_keys and member.damage for member in members)
        sentences: list[str] = []
        rescue = None
        if not comparison.needs_choice and (is_asked or any(member.database.damage for member in members)):
            sentences, rescue = predict_rescue(comparison.choices[0].inputs, is_asked=is_asked)
        advice, commands = output.advise(members, comparison, list(map(str, identities)), can_rescue=bool(rescue))
        rows: list[output.Row] = [("" if number else "rescue", text) for number, text in enumerate(sentences)]
        warning = output.warn_of_divergence(members)
        rows.append(("warning", warning))
        obstacles = warn_of_upgrade(members)
        upgrade_warnings = [f"[{problem.code}] {problem.summary} {problem.remedy}" for problem in obstacles]
        rows += [("warning", text) for text in upgrade_warnings]
        rows += [("next", advice), ("", [f"  {command}" for command in commands])]
        if not comparison.needs_choice:
            for step in output.advise_on_quota(members, comparison):
                rows += [("", step.text), ("", [f"  {command}" for command in step.commands])]
                commands += step.commands
        return output.describe(members, comparison, rows), {
            "class": "damaged" if output.has_damage(members) else "intact",
            "message": output.conclude(members),
            "next": commands,
            "upgrade_codes": [problem.code for problem in obstacles],
            "warnings": [warning, *upgrade_warnings] if warning else upgrade_warnings,
            "unopened": describe_unopened(sources),
            "inputs": list(map(output.as_json, members)),
            "rescue": rescue,
            "shared_history": comparison.is_shared,
            "histories": [[member.source.label for member in group] for group in comparison.histories],
            "differing_keys": comparison.disagreement.names,
            "newest": [member.source.label for member in comparison.newest],
        }
