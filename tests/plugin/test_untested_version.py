"""An etcd version that is not rehearsed can be planned for, but is changed only on request."""

import pytest

from tests.plugin.small_project import ORDER


@pytest.mark.parametrize("mode", [(), ("--abort",)], ids=["recovery", "abort"])
def test_changes_are_refused_without_the_option(project, mode):
    project.run(*mode, version="3.8.0").assert_output(6, "3.8.0 on b", "add --allow-untested-version")
    assert project.applied == []


def test_the_option_allows_the_recovery(project):
    project.run("--allow-untested-version", version="3.8.0").assert_output(0, "3.8.0 on b", "3 of 3 members")
    assert project.applied == ORDER


@pytest.mark.parametrize("mode", ["--plan", "--preconditions"])
def test_read_only_modes_run_and_name_the_option(project, mode):
    project.start(mode, version="3.8.0").finish().assert_output(0, "3.8.0 on b", "--allow-untested-version")


def test_a_rehearsed_version_needs_no_option(project):
    result = project.run(version="3.7.1")
    assert result.exit == 0
    assert "untested" not in result.output
