"""`requorum salvage`: make a snapshot from copies of etcd's files."""

import argparse
import os
import re
import sys
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import asdict, replace
from datetime import UTC, datetime
from functools import partial
from pathlib import Path

from requorum.audit.stdout import show
from requorum.cli.cluster import FAILED, REFUSED, load_cluster, warn
from requorum.cli.json_output import Document, add_option
from requorum.cli.parser import USAGE_ERROR, Parser, identities_of, path_argument
from requorum.common import invocation
from requorum.common.decisions import Decisions
from requorum.common.host_names import expand_host
from requorum.common.parsing.utf8 import printable
from requorum.common.request import identity_arguments
lazy from requorum.audit.progress_display import ProgressDisplay
lazy from requorum.common.problems import Problem
lazy from requorum.common.text import plural, visible
lazy from requorum.etcd.bump import OLD_TOKENS, Bump, choose_amount, restore_flags
lazy from requorum.etcd.restore import TOKEN_RULE, new_token_flag
lazy from requorum.etcd.snapshot import RESCUE
lazy from requorum.etcd.versions import release_of
lazy from requorum.hosts.launchers.facts.offline import DISTRIBUTIONS_GUIDE
lazy from requorum.k3s.copies import fetch_inputs
lazy from requorum.offline.backups.snapshot_file import SnapshotError
lazy from requorum.offline.salvage.advice import Advice, PathAdvice
lazy from requorum.offline.salvage.choice import choose_history
lazy from requorum.offline.salvage.inputs import describe_unopened, open_inputs
lazy from requorum.offline.salvage.last_resort import list_uncertain, summarize
lazy from requorum.offline.salvage.local_etcd import find_etcd
lazy from requorum.offline.salvage.output import OutputError, check_output, listing_beside, write_output
lazy from requorum.offline.salvage.rebuild import Rebuilt, describe_inputs, open_sources, rebuild
lazy from requorum.plugin import signals
lazy from requorum.plugin.output.layout import labelled
lazy from requorum.remote import RemoteError, temp_directory

SUMMARY = "make a snapshot from copies of etcd's files"
USAGE = "%(prog)s (PATH... | -i INVENTORY) -o FILE [options]"
DETAILS = """\
Make the best possible snapshot from data directories, databases, snapshots,
backups or archives of one cluster, even if they are damaged. Needs no
inventory and no root, and never changes the given files. With -i, it reads
the files of k3s or RKE2 from their servers."""
EXAMPLES = """\
exit codes:
  0 written   1 failed   2 interrupted   4 wrong input   6 refused

examples:
  requorum salvage etcd-copy -o snapshot.db
  requorum salvage node1.tar.gz node2.tar.gz nightly.db -o snapshot.db
  requorum salvage etcd-copy -o snapshot.db --to-revision 4711 --accept-loss
  requorum salvage -i k3s.yaml -o snapshot.db --bump
"""
_UNWRITTEN = "No snapshot was written. Nothing was changed."


def add_arguments(parser: Parser) -> None:
    add = parser.add_argument
    add("paths", nargs="*", metavar="PATH", type=path_argument, help="the files to read")
    parser.add_inventory("read the servers of k3s or RKE2 instead")
    add("-o", "--output", required=True, metavar="FILE", type=path_argument, help="the snapshot; it must not exist")
    add("--to-revision", metavar="N|latest", type=_revision, help="stop at this revision (default: latest)")
    parser.add_options("rescue")
    add("--bump", action="store_true", help="raise the revision inside the snapshot, and drop its history")
    add("--prefer", metavar="PATH", default="", type=_label, help="keep this input if histories or keys differ")
    add("--accept-loss", action="store_true", help="write the snapshot even if it may lack writes")
    parser.add_options("accept-no-auth")
    add("--etcd", metavar="PROGRAM", type=os.path.expanduser, help="replay and try with this etcd (default: from PATH)")
    parser.add_options("identity", "ask-pass", "ask-become-pass")
    add_option(parser)


def _label(text: str) -> str:
    return printable(text.rstrip("/").removeprefix("./"))


def _revision(text: str) -> int | None:
    if text == "latest":
        return None
    if not (re.fullmatch("[0-9]{1,19}", text) and int(text)):
        raise argparse.ArgumentTypeError(f"expected a positive whole number or `latest`, found {text!r}")
    return int(text)


def run(args: argparse.Namespace) -> int:
    identities = identities_of(args)
    if args.rescue and args.to_revision:
        args.parser.error("--rescue cannot stop at a revision. Omit it or --to-revision.")
    if bool(args.paths) == bool(args.inventory):
        args.parser.error("Give either the paths to read, or an inventory of k3s or RKE2 with `-i FILE`.")
    instead = "Run `requorum recover`, which salvages its data in place."
    inventory = load_cluster(args, "salvage", _UNWRITTEN, ("k3s",), instead) if args.inventory else None
    if args.inventory and inventory is None:
        return USAGE_ERROR
    decided = Decisions(accept_loss=args.accept_loss, accept_no_auth=args.accept_no_auth)
    signals.install_handlers()
    advice = advice_for(args.paths, args.output, identities, args.etcd, args.prefer, bumps=args.bump)
    etcd = find_etcd(args.etcd or "etcd", advice)
    if args.etcd is not None and not (args.etcd and etcd):
        args.parser.error(f"--etcd: {args.etcd!r} is not an etcd program that runs on this machine.")
    version = etcd.version if etcd else ""
    has_begun = False
    unopened: list[str] = []
    try:
        check_output(args.output)
        with ProgressDisplay(sys.stderr).running(), ExitStack() as cleanup:
            inputs = (
                fetch_inputs(inventory, cleanup)
                if inventory
                else cleanup.enter_context(open_inputs(args.paths, identities))
            )
            check_output(args.output, inputs)
            unopened = describe_unopened(inputs)
            labels = [source.label for source in inputs]
            if inventory:  # The labels are then the names of servers.
                args.prefer = expand_host(args.prefer, inventory.host_names)
            if args.prefer and args.prefer not in labels:
                args.parser.error(f"--prefer: expected one of {invocation.join(labels)}, found {args.prefer!r}.")
            has_begun, into = True, cleanup.enter_context(temp_directory())
            command_for = partial(advice.keeping, revision=RESCUE if args.rescue else args.to_revision)
            choice = choose_history(inputs, args.prefer, command_for)
            sources = cleanup.enter_context(open_sources(choice.inputs, advice, version, args.prefer))
            losses = []
            has_wal = any(source.wal_dir for source in choice.inputs)  # It shows its member's last write.
            if (unopened and not has_wal) or any(source.has_unopened_tar for source in inputs):
                losses.append("The damaged files that were left out may have newer data.")
            bump_above = choice.highest_revision if args.bump else None
            made = rebuild(
                sources,
                args.to_revision,
                etcd,
                advice,
                into,
                decided,
                rescue=args.rescue,
                losses=losses,
                bump_above=bump_above,
            )
            chosen = replace(made.chosen, losses=(*made.chosen.losses, *choice.left_out))
            notes = [*unopened, *describe_inputs(inputs, sources), *choice.notes]
            listing = None
            if chosen.rescue and summarize(chosen.rescue).has_list:
                listing = cleanup.enter_context(listing_beside(args.output, list_uncertain(chosen.rescue)))
            args.document["sha256"] = write_output(made.database, args.output, inputs)
            signals.ignore()
    except OutputError as error:
        sys.stderr.write(f"ERROR: {error}\n       Name another file with `-o`. {_UNWRITTEN}\n")
        return FAILED if has_begun else USAGE_ERROR
    except SnapshotError as error:
        for text in unopened:
            warn("warning", text)
        refuse(args.document, _UNWRITTEN, [error.problem])
        return REFUSED if has_begun else USAGE_ERROR
    except RemoteError as error:
        warn("FAILED", _UNWRITTEN)
        warn("reason", f"{error.host}: {error.found}" if inventory else error.found)
        warn("next", error.advice)
        return FAILED
    args.document["uncertain_file"] = str(listing.absolute()) if listing else ""
    highest = max(sources.highest_revision, choice.highest_revision)
    _report(args, replace(made, chosen=chosen), version, highest, notes)
    return 0


def advice_for(
    paths: Sequence[Path],
    output: Path,
    identities: Sequence[Path],
    etcd: str | None = None,
    preferred: str = "",
    *,
    bumps: bool = False,
) -> Advice:
    """Return the advice whose commands salvage these paths."""
    keys = identity_arguments(identities)
    options = [*(["--etcd", etcd] if etcd else []), *([f"--prefer={preferred}"] if preferred else [])]
    if bumps:
        options.append("--bump")
    request = invocation.current()
    sources = list(map(_word, paths)) or ["-i", request.inventory, *request.password_arguments]
    return PathAdvice([*sources, "-o", _word(output), *keys, *options], paths, identities)


def refuse(document: Document, headline: str, problems: Sequence[Problem]) -> None:
    """Print a refusal, and add it to the JSON document."""
    warn("REFUSED", headline)
    for problem in problems:
        warn("reason", f"[{problem.code}] {problem.headline}")
        warn("next", problem.remedy)
    document["message"] = "\n".join([headline, *(problem.headline for problem in problems)])
    document.update(codes=[problem.code for problem in problems], next=[problem.remedy for problem in problems])


def _word(path: Path) -> str:
    return f"./{path}" if str(path).startswith(("-", "~")) else str(path)


def _describe_trial(made: Rebuilt, available: str) -> str:
    if made.tried_with:
        return f"etcd {made.tried_with} loaded a copy with this revision and these keys, and accepted a write."
    wrote = made.database.etcd_version
    why = f"etcd {available} is older than the data" if available else "no working `etcd` was found in PATH"
    return f"The snapshot was not tried, because {why}. To try it, name an etcd {wrote or 'program'} with `--etcd`."


def _advise_restore(output: Path, made: Rebuilt, bump: int) -> str:
    """Return how to restore the snapshot. `bump` is the bump that it still needs."""
    steps = []
    if made.database.is_k3s:
        inventory = invocation.current().inventory
        steps.append("This data is from k3s or RKE2. To get the commands that restore it, run:")
        if not inventory:
            steps.append(f"  {invocation.subcommand('init --from-host SERVER -o k3s.yaml')}")
        cluster = ["-i", inventory or "k3s.yaml", *invocation.current().password_arguments]
        plan = invocation.join(["plan", *cluster, "--restore", _word(output)])
        return "\n".join([*steps, f"  {invocation.subcommand(plan)}"])
    if made.database.is_kubernetes:
        steps.append(f"Talos has its own steps, in {DISTRIBUTIONS_GUIDE}.")
    if bump:
        steps.append(
            "Clients need a revision bump. If your tools are older than etcd 3.4.27 or 3.5.10, "
            "repeat the salvage with `--bump`."
        )
    steps.append(
        "Stop every old member. Restore on each host, and add its `--name`, `--initial-cluster` and "
        "`--initial-advertise-peer-urls`:"
    )
    tool = "ETCDCTL_API=3 etcdctl" if () < release_of(made.database.etcd_version) < (3, 5) else "etcdutl"
    arguments = [_word(output), "--data-dir", "restored.etcd", new_token_flag(), *restore_flags(bump)]
    steps.insert(-1, TOKEN_RULE)
    if made.database.auth_enabled:
        steps.insert(-1, OLD_TOKENS)
    return "\n".join([*steps, f"  {tool} snapshot restore {invocation.join(arguments)}"])


def _report(args: argparse.Namespace, made: Rebuilt, etcd_version: str, highest: int, notes: Sequence[str]) -> None:
    chosen, result = made.chosen, made.database
    # `snapshot restore` adds the amount to the revision of the last record.
    bump = 0 if made.bump else choose_amount(result.last_record, highest, datetime.now(UTC))
    message = f"{args.output} has {plural(result.key_count, 'key')} at revision {result.revision}."
    base, warnings = chosen.base.label if chosen.base else "", [*notes, *chosen.notes]
    rescued, listing = summarize(chosen.rescue) if chosen.rescue else None, args.document["uncertain_file"]
    no_base = "No database is readable." if rescued else "None is needed, because the WAL begins with the first entry."
    rows = [
        ("SALVAGED", message),
        ("base", f"  {base or no_base}"),
        ("WAL", f"  {chosen.wal_label or 'Nothing had to be replayed.'}"),
        *([("rescue", "\n".join(rescued.describe()))] if rescued else []),
        *([("uncertain", f"  {listing}")] if listing else []),
        (
            "loss",
            "\n".join(chosen.losses) or "None. The snapshot has every write that these files record of its history.",
        ),
        *([("revision", Bump(made.bump).result)] if made.bump else []),
        ("trial", _describe_trial(made, etcd_version)),
        *(("note", text) for text in warnings),
        ("next", _advise_restore(args.output, made, bump)),
    ]
    args.document.update({"class": "salvaged"}, message=message, next=[rows[-1][1]], output=str(args.output.absolute()))
    args.document.update(revision=result.revision, keys=result.key_count, base=base, wal=chosen.wal_label)
    args.document.update(
        losses=chosen.losses, warnings=warnings, bump=bump, rescue=asdict(rescued) if rescued else None
    )
    args.document.update(tried_with=made.tried_with, cleared_alarms=sorted(made.alarms), quota_bytes=made.quota)
    args.document["bumped"] = made.bump
    show(visible("\n".join(labelled(*row) for row in rows)))
