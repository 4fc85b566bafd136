"""The checks of settings, of speed, of size and before an upgrade to etcd 3.6, which are the same for every deployment."""

from collections.abc import Mapping

from requorum.etcd.config.agreement import compare_serving
from requorum.plugin.steps.assertions import require
from requorum.plugin.steps.step import current_step, note_each, postcondition, skip, warn
from requorum.run.performance.findings import Findings, Performance
from requorum.run.upgrade import ServingMember, examine_upgrade


def verify_settings() -> None:
    """Be the step that compares the settings of the serving members."""
    run = current_step().run
    differences = compare_serving(run.member_settings(), has_auth=run.inventory.etcd.auth is not None)
    for problem in differences.warnings:
        warn(problem)
    with postcondition("every member accepts the same clients and requests"):
        require(differences.failures)


def verify_speed() -> None:
    """Be the step that reports slow members."""
    _verify(_performance().speed, "every member commits a request in time")


def verify_size() -> None:
    """Be the step that reports a database that is close to its quota."""
    _verify(_performance().size, "every database is below 95 % of its quota")


def _performance() -> Performance:
    return current_step().run.current_diagnosis.plan(Performance)


def _verify(findings: Findings, expected: str) -> None:
    for problem in findings.having("warning"):
        warn(problem)
    note_each(map(str, findings.having("note")))
    if findings.unknown:
        skip(findings.unknown)
    with postcondition(expected):
        require(findings.failures)


def report_upgrade(members: Mapping[str, ServingMember | None]) -> None:
    """Be the step that warns of obstacles to etcd 3.6. It never fails, because they do no harm before the upgrade."""
    with postcondition("the members' data was searched for obstacles to etcd 3.6"):
        findings = examine_upgrade(members)
        for problem in findings.problems:
            warn(problem)
        if findings.unknown:
            skip(findings.unknown)
