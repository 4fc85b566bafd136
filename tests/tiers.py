"""Decide when each test runs. Every test has exactly one of the markers in TIERS.

A test without such a marker gets that of its directory. CONTRIBUTING.md says which command runs each tier.
"""

import pytest

TIERS = ("quick", "bare", "always", "rotating")

TIER_OF_DIRECTORY = {
    # These tests spend their time in bash, sshd or another Python.
    "tests/plugin/": "always",
    "tests/unit/cli/init/": "always",
    "tests/unit/hosts/changes/": "always",
    "tests/unit/remote/": "always",
    "tests/unit/": "quick",
    "tests/": "rotating",
}
"""The first directory that contains a test applies."""


def mark_tier(test: pytest.Item) -> None:
    """Give the test a tier, unless it has one."""
    markers = {marker.name for marker in test.iter_markers()}
    if markers.intersection(TIERS):
        return
    if "slow" in markers:
        test.add_marker("always")
        return
    for directory, tier in TIER_OF_DIRECTORY.items():
        if test.nodeid.startswith(directory):
            test.add_marker(tier)
            return


def boots_kubernetes(test: pytest.Item) -> bool:
    return test.nodeid.startswith(("tests/rehearsal/kubernetes/test_kube", "tests/rehearsal/statefulset/"))
