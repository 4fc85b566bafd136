"""Every YAML reader reports the line to fix, not the line at which the parser gave up."""

from collections.abc import Callable
from functools import partial

import pytest

from requorum.hosts.clients.ansible import yaml as ansible_yaml
from requorum.hosts.clients.ansible.groups import MalformedError
from requorum.hosts.clients.openshift import config
from requorum.hosts.launchers.containers import manifest

READERS = {
    "master-config": config.parse,
    "master-config-verifying": partial(config.parse, verifying=True),
    "manifest": partial(manifest.parse, path="etcd.yaml"),
    "ansible": ansible_yaml.parse,
}


@pytest.mark.parametrize("read", READERS.values(), ids=READERS)
@pytest.mark.parametrize(
    ("slip", "found"),
    [
        ("b 2", "a name without its colon"),
        ('b: "2', "a quote that is not closed"),
        ("b: '2", "a quote that is not closed"),
        ("b: \x07", "a byte that is not UTF-8, or a character that YAML does not allow"),
    ],
)
def test_error_is_reported_on_the_line_to_fix(read: Callable[[str], object], slip: str, found: str) -> None:
    refusals = (config.MasterConfigError, manifest.ManifestError, MalformedError)
    with pytest.raises(refusals, match=f"expected YAML, found {found}") as refused:
        read(f"a: 1\n{slip}\n\nc: 3\nd: 4\n")
    error = refused.value
    assert error.line == 2 if isinstance(error, MalformedError) else ", line 2: " in str(error)
