"""What scripts read in the last release's output about a running cluster must remain.

tests/unit/compat/test_released_output.py has the commands that need only files.
"""

from pathlib import Path

from lab import Lab
from tests.rehearsal.helpers.lost_keys import delete_keys
from tests.rehearsal.helpers.released_runs import Release
from tests.rehearsal.helpers.restores import fill
from tests.unit.compat.comparison import Comparison


def test_the_json_fields_and_metrics_of_the_release_remain(lab3: Lab, release: Release, tmp_path: Path) -> None:
    compare = Comparison(release.checkout, tmp_path)
    inventory = f"-i {lab3.inventory_path}"
    fill(lab3)
    backup, _ = compare(f"backup {inventory}")
    compare(f"verify {backup['directory']}")
    compare(f"check {inventory} --prometheus {{side}}.prom")

    options = " ".join(delete_keys(lab3))
    history, _ = compare(f"history {inventory}")
    assert history["ranges"]
    assert any(deletion["undelete_command"] for deletion in history["deletions"])
    plans = compare(f"plan {inventory} {options}")
    then, now = (compare.columns(Path(plan["directory"], "undelete-keys.txt")) for plan in plans)
    assert (len(then), now) == (50, then)

    lab3.break_hosts(["etcd-1", "etcd-2"], "destroyed", reboot_survivor=True)
    plan, _ = compare(f"plan {inventory}")
    compare(f"verify {plan['directory']}")
    compare(f"recover {inventory} --survivor etcd-1.example.com", 6)
    compare("abort -i missing.yaml", 4)
