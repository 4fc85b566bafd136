"""The errors of etcdctl are shown without the warning that Requorum itself causes."""

from requorum.common.parsing.etcd_log import readable_log
from requorum.remote.recording import recorded_errors

WARNING = (
    '{"level":"warn","ts":"2027-01-02T20:05:55.658763Z","caller":"flags/flag.go:94",'
    '"msg":"unrecognized environment variable","environment-variable":"ETCDCTL_API=3"}'
)
"""Printed by etcdctl 3.6.14."""


def test_the_warning_about_etcdctl_api_is_left_out():
    error = "Error: context deadline exceeded"
    assert readable_log(recorded_errors(f"{WARNING}\n{error}")) == error


def test_a_warning_without_an_error_is_kept():
    assert readable_log(WARNING) == "unrecognized environment variable: ETCDCTL_API=3"
