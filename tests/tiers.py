"""Decide when each test runs. Every test gets exactly one of the markers in TIERS, so a new test needs no entry here.

Unless a test carries one of them itself, a unit test is `quick`, a plugin test is `always`, and any other test is
`rotating`. CONTRIBUTING.md says which command runs each tier.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable
from fnmatch import fnmatch

import pytest

TIERS = ("full", "quick", "pythons", "always", "rotating")
GROUPS = range(1, 13)

STARTS_PROGRAMS = (
    "tests/plugin/",
    "tests/unit/audit/integrity/test_sign.py",
    "tests/unit/audit/integrity/test_verify.py",
    "tests/unit/audit/report/test_allure_page.py",
    "tests/unit/cli/init/",
    "tests/unit/compat/test_compat.py",
    "tests/unit/docs/test_example.py",
    "tests/unit/docs/test_hazard_marker.py",
    "tests/unit/hosts/changes/",
    "tests/unit/hosts/clients/ansible/test_fixture.py",
    "tests/unit/hosts/clients/openshift/test_changes.py",
    "tests/unit/hosts/facts/machine/test_activity.py",
    "tests/unit/hosts/facts/machine/test_etcd_binary.py",
    "tests/unit/hosts/facts/state/test_wal_files.py",
    "tests/unit/hosts/facts/test_host_commands.py",
    "tests/unit/hosts/launchers/containers/test_kubeadm_pod.py",
    "tests/unit/hosts/launchers/discovery/test_observation.py",
    "tests/unit/hosts/launchers/discovery/test_search.py",
    "tests/unit/hosts/launchers/facts/test_discovery.py",
    "tests/unit/hosts/launchers/facts/test_foreign.py",
    "tests/unit/hosts/launchers/facts/test_runtime_command.py",
    "tests/unit/hosts/launchers/runtimes/test_changes.py",
    "tests/unit/hosts/launchers/runtimes/test_kubelet.py",
    "tests/unit/hosts/launchers/runtimes/test_tools_directory.py",
    "tests/unit/hosts/operations/test_commit_wal.py",
    "tests/unit/hosts/operations/test_settings_files.py",
    "tests/unit/hosts/procedures/backup/test_procedure.py",
    "tests/unit/hosts/procedures/certificates/test_changes.py",
    "tests/unit/hosts/procedures/certificates/test_kubeadm.py",
    "tests/unit/hosts/procedures/certificates/test_shapes.py",
    "tests/unit/hosts/procedures/restore/test_facts.py",
    "tests/unit/hosts/recovery/backups/test_fetch.py",
    "tests/unit/hosts/survey/test_member_data.py",
    "tests/unit/hosts/recovery/test_requirement_trials.py",
    "tests/unit/hosts/survey/test_settling.py",
    "tests/unit/hosts/survey/test_survey_batches.py",
    "tests/unit/hosts/survey/test_wal_cache.py",
    "tests/unit/project/test_tiers.py",
    "tests/unit/remote/",
    "tests/unit/run/test_executor.py",
    "tests/unit/statefulset/test_files.py",
    "tests/unit/statefulset/test_transfer.py",
)
"""These tests spend their time in bash, sshd, Chromium or another Python. They are `always` rather than `quick`."""

SLOWEST = (
    "tests/unit/audit/report/test_render.py",
    "tests/unit/common/parsing/test_unit_file.py",
    "tests/unit/compat/test_released_annotations.py",
    "tests/unit/etcd/test_bootstrap.py",
    "tests/unit/etcd/test_fuzz.py",
    "tests/unit/etcd/test_restored.py",
    "tests/unit/etcd/test_wal.py",
    "tests/unit/etcd/test_wal_decode.py",
    "tests/unit/hosts/diagnosis/generated/test_outside_causes.py",
    "tests/unit/hosts/diagnosis/generated/test_running_members.py",
    "tests/unit/hosts/diagnosis/test_small_scope.py",
    "tests/unit/hosts/facts/test_member_access.py",
    "tests/unit/hosts/launchers/facts/test_by_process.py",
    "tests/unit/hosts/launchers/facts/test_launchers.py",
    "tests/unit/hosts/launchers/scripts/test_launcher_scripts.py",
    "tests/unit/hosts/survey/test_abridged_wal.py",
    "tests/unit/hosts/survey/test_startup.py",
    "tests/unit/k3s/test_commands.py",
    "tests/unit/offline/backups/test_s3_faults.py",
    "tests/unit/offline/salvage/test_inputs.py",
    "tests/unit/project/test_architecture.py",
    "tests/unit/run/snapshots/test_source.py",
    "tests/unit/statefulset/test_login.py",
)
"""These tests would make plain `tox` too long, so they are `always`. The safeguards stay `quick`, however slow."""

DEPENDS_ON_PYTHON = (
    "tests/unit/plugin/test_lazy_imports.py",
    "tests/unit/cli/test_cli.py",
    "tests/unit/project/test_python_versions.py",
    "tests/unit/project/test_startup.py",
)
"""Imports, regular expressions and argparse differ between versions of Python. These tests are `pythons`."""

SECONDS_PER_TEST = {
    "tests/rehearsal/test_kube*": 480,
    "tests/rehearsal/statefulset/test_lab.py": 90,
    "tests/rehearsal/statefulset/test_recovery.py": 400,
    "tests/rehearsal/statefulset/*": 200,
    "tests/rehearsal/test_bump.py": 150,
    "tests/rehearsal/test_data_only.py": 180,
    "tests/rehearsal/test_emptied_hosts.py": 120,
    "tests/rehearsal/test_engines.py": 200,
    "tests/rehearsal/test_k3s.py": 90,
    "tests/rehearsal/test_get_objects.py": 100,
    "tests/rehearsal/test_compose_application.py": 100,
    "tests/rehearsal/test_runtimes.py": 200,
    "tests/rehearsal/test_large_bump.py": 100,
    "tests/rehearsal/test_layouts.py": 120,
    "tests/rehearsal/test_random.py": 120,
    "tests/rehearsal/test_rhel7.py": 120,
    "tests/rehearsal/test_site_loss.py": 100,
    "tests/rehearsal/test_stopped_members.py": 100,
    "tests/rehearsal/test_hazards_*": 25,
    "tests/rehearsal/*": 60,
    "tests/real_etcd/test_random_damage.py": 25,
    "tests/real_etcd/test_openssl.py": 1,
    "tests/real_etcd/test_same_subject.py": 1,
    "tests/real_etcd/test_database_file.py": 2,
    "tests/real_etcd/test_free_pages.py": 2,
    "tests/real_etcd/test_get.py": 3,
    "tests/real_etcd/test_inspect.py": 2,
    "tests/real_etcd/test_oracle.py": 1,
    "tests/real_etcd/test_rescue_traps.py": 3,
    "tests/real_etcd/test_salvage.py": 5,
    "tests/real_etcd/test_sources.py": 3,
    "tests/real_etcd/*": 10,
    "tests/s3/*": 2,
}
"""Rough durations, which only balance the groups and the workers. The first pattern that matches a file applies."""

LONGEST_BATCH = 180
"""Seconds. A file's tests share fixtures, so they stay in one group unless they take longer than this."""

Tests = list[pytest.Item]


def mark_tiers(tests: Tests) -> None:
    """Give a tier to each test that has none. The groups depend on which rotating tests were collected."""
    rotating = []
    for test in tests:
        if any(marker.name in TIERS for marker in test.iter_markers()):
            continue
        if test.nodeid.startswith(DEPENDS_ON_PYTHON):
            test.add_marker(pytest.mark.pythons)
        elif test.nodeid.startswith(STARTS_PROGRAMS):
            test.add_marker(pytest.mark.always)
        elif test.nodeid.startswith(SLOWEST):
            test.add_marker(pytest.mark.always)
            test.add_marker(pytest.mark.slow)
        elif test.nodeid.startswith("tests/unit/"):
            test.add_marker(pytest.mark.quick)
        elif test.nodeid.startswith("tests/"):
            rotating.append(test)
    for group, members in _divide_into_groups(rotating).items():
        for test in members:
            test.add_marker(pytest.mark.rotating(group=group))


def put_long_files_first(tests: Tests) -> None:
    """Sort the tests. A file's tests share one worker, so a long file that starts late leaves the others idle."""
    seconds = {file: _estimate_seconds(members) for file, members in _by_file(tests).items()}
    tests.sort(key=lambda test: -seconds[_file_of(test)])


def _divide_into_groups(tests: Tests) -> dict[int, Tests]:
    """Give each batch, beginning with the longest, to the group that is the shortest so far."""
    groups: dict[int, Tests] = {group: [] for group in GROUPS}
    for batch in sorted(_make_batches(tests), key=_estimate_seconds, reverse=True):
        min(groups.values(), key=_estimate_seconds).extend(batch)
    return groups


def _make_batches(tests: Tests) -> Iterable[Tests]:
    for file, members in sorted(_by_file(tests).items()):
        size = max(1, LONGEST_BATCH // max(1, _seconds_per_test(file)))
        for start in range(0, len(members), size):
            yield members[start : start + size]


def _estimate_seconds(tests: Tests) -> int:
    return sum(_seconds_per_test(file) * len(members) for file, members in _by_file(tests).items())


def _seconds_per_test(file: str) -> int:
    for pattern, seconds in SECONDS_PER_TEST.items():
        if fnmatch(file, pattern):
            return seconds
    return 0


def _by_file(tests: Tests) -> dict[str, Tests]:
    files = defaultdict(list)
    for test in tests:
        files[_file_of(test)].append(test)
    return files


def _file_of(test: pytest.Item) -> str:
    return test.nodeid.partition("::")[0]
