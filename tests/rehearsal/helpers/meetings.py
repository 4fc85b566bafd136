"""Act on the hosts at a chosen moment of a run. Either the run waits for the test, or the test follows the journal."""

from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

from lab import Lab, network, shell, wait
from requorum.audit.journal.file import Entry
from requorum.audit.journal.records import ChangeIntended
from tests.rehearsal.helpers.runbook_runs import Done, for_saboteur, run


def run_with_pause(
    lab: Lab, point: str, act: Callable[[], object], folder: Path, *, inventory: Path | None = None
) -> Done:
    """Run the runbook, pausing it right before the command `point` (as in points.txt) to call `act`."""
    with pause_at(point, act, folder) as variables:
        ended = run(lab, "-p", "saboteur", inventory=inventory, beside=variables)
        assert (folder / "reached").exists(), f"the run did not reach {point}:\n{ended.output}"
    return ended


@contextmanager
def pause_at(point: str, act: Callable[[], object], folder: Path) -> Iterator[dict[str, str]]:
    """Call `act` once a run is waiting at `point`. Yield the extra environment variables for that run."""
    folder.mkdir(exist_ok=True)

    def meet() -> None:
        wait.until((folder / "reached").exists, f"the run reaches {point}", within=120, every=0.02)
        try:
            act()
        finally:
            (folder / "go").touch()

    with ThreadPoolExecutor(max_workers=1) as pool:
        done = pool.submit(meet)
        yield for_saboteur({"point": point, "how": "meet", "meet": str(folder)})
    done.result()


class ActThenStop:
    """A condition for `stopped`: call `act` at change `first` of a step, and stop the run at change `second`.

    `step` is a step ID, which includes the host.
    """

    def __init__(self, step: str, first: int, act: Callable[[], object], second: int) -> None:
        self._step, self._first, self._act, self._second = step, first, act, second
        self._acted = False

    def reached(self, entries: list[Entry]) -> bool:
        """Call `act` if it is due, and return whether the journal has reached the second change."""
        records = [entry.record for entry in entries]
        begun = sum(isinstance(record, ChangeIntended) and record.step == self._step for record in records)
        if not self._acted and begun >= self._first:
            self._acted = True
            self._act()
        return self._acted and begun >= self._second


def remove_firewall(lab: Lab, host: str) -> None:
    """Remove the rules that `hazards.firewall` or `hazards.partition` added."""
    table = ["ip", "netns", "exec", network.namespace(lab.record, lab.host(host)), "nft", "delete table inet hazard"]
    shell.run(table)
