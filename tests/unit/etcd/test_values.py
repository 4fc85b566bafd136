"""Values are read as etcd reads them."""

import pytest

from requorum.etcd.config import traced, yaml_file
from requorum.etcd.config.values import DEFAULT_QUOTA, UNLIMITED_QUOTA, is_off, is_true, parse_quota


@pytest.mark.parametrize("text", ["yes", "on", "tRUE", "no", "2"])
def test_other_spellings_of_a_boolean_are_neither_true_nor_off(text):
    assert not is_true(text)
    assert not is_off(text)


@pytest.mark.parametrize(
    ("text", "quota"),
    [
        ("8589934592", 8 << 30),
        ("8_589_934_592", 8 << 30),
        ("0x200000000", 8 << 30),
        ("+0100000000", 1 << 24),
        ("-1", UNLIMITED_QUOTA),
        ("0", DEFAULT_QUOTA),
        ("", DEFAULT_QUOTA),
        ("09", DEFAULT_QUOTA),
        ("8GB", DEFAULT_QUOTA),
    ],
)
def test_a_quota_may_have_any_form_of_an_integer(text, quota):
    assert parse_quota(text) == quota


@pytest.mark.parametrize(("text", "is_on"), [("y", True), ("On", True), ("N", False), ("false", False)])
def test_a_configuration_file_has_the_booleans_of_yaml(text, is_on):
    settings = yaml_file.read_settings("/etcd.yml", f"force-new-cluster: {text}\n")
    assert is_true(traced.plain(settings["force-new-cluster"].text)) == is_on
