"""Let a witness judge every run that may change a lab with a past. `lab.witness.judge` has its rules."""

import subprocess
from collections.abc import Callable, Sequence

from lab import Lab
from lab.witness import OnHosts, Witness

_READ_ONLY = {"checks", "checks/", "check", "plan", "--plan", "--preconditions", "history", "get"}
_witnesses: dict[str, Witness] = {}
"""The witness of each lab with a past, by the lab's name."""


def summon(lab: Lab) -> None:
    """Give a lab a new witness, which expects what the cluster has now."""
    _witnesses[lab.record.spec.name] = Witness(OnHosts(lab))


def witness_of(lab: Lab) -> Witness:
    return _witnesses[lab.record.spec.name]


def is_read_only(words: Sequence[str]) -> bool:
    return bool(_READ_ONLY & set(words))


def watch(
    lab: Lab, words: Sequence[str], run: Callable[[], subprocess.CompletedProcess[str]]
) -> subprocess.CompletedProcess[str]:
    """Call `run`, which runs the command line `words`, and raise WitnessError if the lab's witness objects."""
    if not lab.record.spec.has_past_on_hosts or is_read_only(words):
        return run()
    witness = witness_of(lab)
    witness.scene = OnHosts(lab)  # The test may have given the hosts other addresses.
    with witness.watching(words) as watched:
        done = run()
        watched.exit = done.returncode
        watched.output = done.stdout
    return done
