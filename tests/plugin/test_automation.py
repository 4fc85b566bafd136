"""`--json`, `--prometheus` and `--keep` on the real command, with hosts that have no sshd."""

from pathlib import Path

import pytest

from requorum.cli.metrics import ALL_GAUGES
from tests.plugin.fleets import inventory, with_hook
from tests.plugin.machine_output import REFERENCE, document_of, samples

HEALTHY = 'requorum_check_success{cluster="prod"} 1\nrequorum_failures_tolerated{cluster="prod"} 1\n'


@pytest.fixture
def metrics(tmp_path: Path) -> Path:
    """The metrics of an earlier check that passed, next to the inventory prod.yaml."""
    inventory(tmp_path, "prod")
    (tmp_path / "m.prom").write_text(HEALTHY)
    return tmp_path / "m.prom"


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("check --wrong", "unrecognized arguments: --wrong"),
        ("recover -i prod.yaml --confirm other", "does not match"),
        ("backup -i none.yaml", "none.yaml"),
        ("verify none", "To verify a backup"),
    ],
)
def test_wrong_input_gives_a_document(tmp_path: Path, line: str, message: str) -> None:
    inventory(tmp_path, "prod")
    document = document_of(tmp_path, line, 4, PY_COLORS="1")
    assert document["class"] == "invalid"
    assert message in document["message"]
    assert "\x1b" not in document["message"]


def test_refusals_and_their_verification(tmp_path: Path) -> None:
    inventory(tmp_path, "prod")
    for command in ("backup", "recover"):
        refused = document_of(tmp_path, f"{command} -i prod.yaml", 6)
        assert (refused["class"], refused["cluster"]) == ("refused", "prod")
        assert refused["codes"]
        assert refused["next"]
    verify = f"verify {refused['directory']} --digest {refused['digest']}"
    assert document_of(tmp_path, verify, 0)["class"] == "intact"
    Path(refused["directory"], refused["report"]).write_text("edited")
    [finding] = document_of(tmp_path, verify, 1)["findings"]
    assert (finding["kind"], finding["path"]) == ("changed", "report.html")


def test_the_advice_of_a_scheduled_check_names_its_reports(tmp_path: Path) -> None:
    inventory(tmp_path, "prod")
    for path, names_reports in ((tmp_path / "prod.yaml", True), ("prod.yaml", False)):
        advice = "\n".join(document_of(tmp_path, f"check -i {path}", 1)["next"])
        assert f"-i {path}" in advice
        assert (f"--reports {tmp_path / 'reports'}" in advice) is names_reports


def test_unreachable_clusters_replace_the_metrics_and_the_older_checks(tmp_path: Path, metrics: Path) -> None:
    for others, exit in (("", 1), ("none.yaml none.yaml", 4)):
        metrics.write_text(HEALTHY)
        line = f"check -i prod.yaml {others} --prometheus m.prom --keep 1"
        prod, *invalid = document_of(tmp_path, line, exit)["clusters"]
        assert (prod["exit"], prod["verdict"], prod["failures_tolerated"]) == (1, "unproven", None)
        assert (prod["failures"][0]["host"], prod["failures"][0]["codes"]) == (
            "a.example.com",
            ["check-host-unreachable"],
        )
        assert [one["inventory"] for one in invalid if one["class"] == "invalid"] == others.split()
        found = samples(metrics)
        assert [name for name, value in found.items() if value == 1] == ['verdict{cluster="prod",verdict="unproven"}']
        assert found['check_success{cluster="prod"}'] == 0
        assert metrics.stat().st_mode & 0o777 == 0o644
        assert list(tmp_path.glob("reports/prod/2*")) == [Path(prod["directory"])]


def test_a_wrong_inventory_replaces_the_metrics(tmp_path: Path, metrics: Path) -> None:
    (tmp_path / "prod.yaml").write_text("[")
    document = document_of(tmp_path, "check -i prod.yaml --prometheus m.prom", 4)
    assert "prod.yaml" in document["message"]
    assert samples(metrics)['check_success{cluster="prod.yaml"}'] == 0
    assert 1 not in samples(metrics).values()


def test_an_interrupted_check_has_a_result(tmp_path: Path, metrics: Path) -> None:
    hook = with_hook(tmp_path, "os.system('echo noise'); os.kill(os.getpid(), 2); time.sleep(60)")
    document = document_of(tmp_path, "check -i prod.yaml --prometheus m.prom -- -p hook", 2, **hook)
    assert document["class"] == document["clusters"][0]["class"] == "interrupted"
    assert samples(metrics)['check_success{cluster="prod"}'] == 0


def test_unwritten_metrics_fail_a_check_that_passed(tmp_path: Path) -> None:
    inventory(tmp_path, "prod")
    document = document_of(tmp_path, "check -i prod.yaml --prometheus none/m.prom -- -k test_newest_backup", 1)
    assert (document["class"], document["clusters"][0]["exit"]) == ("failed", 0)
    assert "m.prom cannot be written" in document["message"]


def test_every_metric_is_documented() -> None:
    assert [name for name in ALL_GAUGES if f"`requorum_{name}`" not in REFERENCE] == []
