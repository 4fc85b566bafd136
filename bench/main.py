"""The benchmark of every command: its options, and the order of its runs."""

import argparse
import os
import shutil
import time
from collections.abc import Callable, Sequence
from dataclasses import asdict, dataclass
from functools import partial
from pathlib import Path
from tempfile import mkdtemp

from bench import command, evidence, on_cluster, on_files, planned, recoveries, restores, runbook, stores
from bench.access import Access
from bench.command import say
from bench.filled import Filled, etcd_version
from bench.link import Link, add_link_option
from bench.results import OTHER, OURS, PEER, Row, describe
from bench.rounds import SETTLE
from bench.steps import Spent
from bench.timed import PROJECT
from bench.trial import CommandLeg, MissingCommandError, Trial
from lab import Lab, LabError, Spec
from lab.inventory import set_bump_revision
from lab.spec import FETCHED_VERSIONS, RELEASES


@dataclass(frozen=True, slots=True)
class Command:
    measure: Callable[[Trial], CommandLeg]
    has_peer: bool = True
    uses_link: bool = True
    is_default: bool = True


# The rows run in this order: those that need no host, those that share a loaded cluster, and those that change it.
COMMANDS = {
    "verify": Command(on_files.verify, uses_link=False),
    "inspect": Command(on_files.inspect_snapshot, uses_link=False),
    "inspect-data": Command(on_files.inspect_data, uses_link=False, is_default=False),
    "get": Command(on_files.get, uses_link=False),
    "diff": Command(on_files.diff, uses_link=False),
    "salvage": Command(on_files.salvage, uses_link=False),
    "init": Command(on_cluster.init, has_peer=False, uses_link=False),  # it finds the hosts' real addresses
    "plan": Command(on_cluster.plan, has_peer=False),
    "check": Command(on_cluster.check),
    "backup": Command(on_cluster.backup),
    "restore-test": Command(on_cluster.restore_test),
    "undelete": Command(on_cluster.undelete),
    "defragment": Command(on_cluster.defragment),
    "restore": Command(restores.restore),
    "restore-bumped": Command(partial(restores.restore, bumps=True), is_default=False),
    "replay": Command(restores.replay, has_peer=False, is_default=False),
    "rescue": Command(restores.rescue, has_peer=False, is_default=False),
    "recover": Command(partial(recoveries.recover, recoveries.BUMP)),
    "drill": Command(planned.drill, has_peer=False, uses_link=False, is_default=False),
    "move": Command(planned.move, has_peer=False, uses_link=False, is_default=False),
    "report": Command(planned.report, has_peer=False, uses_link=False, is_default=False),
    **{
        # The link's relay would accept connections for a dead host.
        f"recover-{case}": Command(
            partial(recoveries.recover, case), uses_link=case != recoveries.DEAD, is_default=False
        )
        for case in recoveries.OTHER_CASES
    },
}
_STORES = ("20", "usual", "small", "200MB", "500MB", "2GB")


def main(words: Sequence[str]) -> int:
    """Run the benchmark. Return 0 if every run had the right result, 1 if not, and 130 after Ctrl-C."""
    arguments = _parser().parse_args(words)
    return command.with_lab(arguments.name, partial(_measure, arguments))


def _measure(arguments: argparse.Namespace, folder: Path) -> int:
    evidence.prepare(folder)
    runbook.prepare()
    other_release = runbook.prepare(arguments.against) if arguments.against else ""
    etcd = arguments.etcd if arguments.etcd in ("", *FETCHED_VERSIONS) else str(Path(arguments.etcd).absolute())
    lab = Lab.up(Spec(name=arguments.name, members=arguments.members, etcd=etcd, release=arguments.release), say=say)
    far = Access(lab, Link(arguments.link) if arguments.link else None, folder)
    runs = command.reports_directory(arguments, folder)
    runs.mkdir(parents=True, exist_ok=True)
    memory = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / 2**30
    members = planned.MOVED if arguments.commands == ["move"] else len(lab.hosts)  # Its other hosts are spare.
    setup = f"etcd {etcd_version(lab)}, {members} members, {os.cpu_count()} cores and {memory:.0f} GiB"
    names = [] if arguments.fill_only else [name for name in COMMANDS if name in arguments.commands]

    rows: list[Row] = []
    for store in arguments.stores:
        filled = Filled(lab, store, say)
        filled.fill()
        say(f"\n== {store.name}: a database of {filled.content.database_bytes / 1e6:.0f} MB; {setup} ==")
        for name in names:
            began = time.monotonic()
            access = far if COMMANDS[name].uses_link else Access(lab)
            row = _measure_row(arguments, name, filled, access, runs, number=len(rows))
            rows.append(row)
            say("\n".join(describe(row, other_release)))
            say(f"  This row took {time.monotonic() - began:.0f} s.\n")
            # A later row may fail or be interrupted.
            command.write_result(arguments, {"setup": setup, "other": other_release, "rows": list(map(asdict, rows))})
    return 1 if any(row.errors for row in rows) else 0


def _measure_row(
    arguments: argparse.Namespace, name: str, filled: Filled, access: Access, runs: Path, number: int
) -> Row:
    """Run a command's rounds. The order of the sides is reversed from round to round, and from row to row."""
    chosen = COMMANDS[name]
    row = Row(name, filled.store.name, str(arguments.link) if arguments.link and chosen.uses_link else "")
    checkouts: dict[str, Path | None] = {OURS: PROJECT}
    if arguments.against:
        checkouts[OTHER] = arguments.against
    if chosen.has_peer and not arguments.no_peer:
        checkouts[PEER] = None

    for turn in range(number, number + arguments.rounds):
        for side in reversed(checkouts) if turn % 2 else checkouts:
            if side in row.errors:
                continue
            folder = Path(mkdtemp(prefix=f"{name}-{side}-", dir=runs))
            set_bump_revision(access.inventory, None)  # an earlier run may have set it
            try:
                leg = chosen.measure(Trial(filled, access, checkouts[side], folder, arguments.quiet_within))
                row.legs.setdefault(side, []).append(asdict(leg))
            except MissingCommandError:
                continue
            except (LabError, LookupError, OSError, ValueError) as error:  # the others come from unexpected output
                row.errors[side] = f"{type(error).__name__}: {error}"
                say(f"{name} has failed ({side}): {row.errors[side]}")
            finally:
                if arguments.reports is None:
                    shutil.rmtree(folder)  # it has copies of the data
    if arguments.steps:
        _print_steps(row)
    return row


def _print_steps(row: Row) -> None:
    for side, legs in row.legs.items():
        quickest = min(legs, key=lambda leg: leg["seconds"])
        if quickest["spent"]:
            parts = [Spent(**part) for part in quickest["spent"]]
            command.print_table(f"{row.command} ({side}), in its quickest round:", parts)


def _parser() -> argparse.ArgumentParser:
    text = (
        "Time Requorum's commands in a lab, beside the bare commands and beside another release. The result of each run "
        "is verified. Each store is written once, and kept for later runs. bench/README.md has the method."
    )
    parser = command.parser("python -m bench", text)
    defaults = [name for name, chosen in COMMANDS.items() if chosen.is_default]
    others = [name for name in COMMANDS if name not in defaults]
    parser.add_argument(
        "--commands",
        nargs="+",
        choices=COMMANDS,
        default=defaults,
        metavar="COMMAND",
        help=f"default: {' '.join(defaults)}; there are also: {' '.join(others)}",
    )
    parser.add_argument(
        "--stores",
        type=stores.parse,
        nargs="+",
        default=[stores.parse(name) for name in _STORES],
        metavar="STORE",
        help=f"a number of keys, a size, or usual, small or leases with an optional :KEYS (default: {' '.join(_STORES)})",
    )
    parser.add_argument(
        "--against", type=lambda text: Path(text).resolve(), metavar="CHECKOUT", help="also run this other release"
    )
    add_link_option(parser)
    parser.add_argument("--no-peer", action="store_true", help="do not run the bare commands")
    parser.add_argument("--steps", action="store_true", help="print the time and the memory of each step of `recover`")
    parser.add_argument("--fill-only", action="store_true", help="only write the stores, which needs no idle machine")
    parser.add_argument(
        "--quiet-within",
        type=float,
        default=SETTLE,
        metavar="SECONDS",
        help="wait at most this long for an idle machine before each run (default: %(default)g)",
    )
    parser.add_argument("--members", type=int, default=3, choices=(3, 5, 7), help="default: 3")
    parser.add_argument("--release", default="bookworm", choices=RELEASES, help="the hosts' Debian, and so their etcd")
    versions = f"another etcd: {', '.join(FETCHED_VERSIONS)}, or a directory with its programs"
    parser.add_argument("--etcd", default="", metavar="VERSION|DIRECTORY", help=versions)
    return parser
