"""A start script's last lines are quoted without its passwords."""

import pytest

from requorum.statefulset.facts.log import parse_container_log


def quote(line):
    [quoted] = parse_container_log(f"2026-12-01T10:00:00Z {line}").exit_errors
    return quoted


@pytest.mark.parametrize("prefix", ["", "Error: ", "etcd 10:00:00.00 ERROR ==> "])
@pytest.mark.parametrize(
    "line",
    [
        "using password hunter2",
        "cannot log in as root:hunter2",
        "login 'app:hunter2' failed",
        "Password of root is hunter2",
    ],
)
def test_a_password_is_hidden(prefix, line):
    assert "hunter2" not in quote(prefix + line)


@pytest.mark.parametrize(
    "line",
    ["ETCD_ROOT_PASSWORD is not set", "cannot reach etcd-0.peers:2379 or http://etcd-1:2379", "Exiting: no member id"],
)
def test_a_cause_stays_readable(line):
    assert quote(line) == line
