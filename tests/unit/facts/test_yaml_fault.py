"""Every reader of YAML on the hosts names the line that is to be mended, not the one at which it gave up."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

import pytest

from requorum.facts import ansible_yaml, manifest, master_config
from requorum.facts.ansible_groups import Malformed

READERS = {
    "master-config": master_config.parse,
    "master-config-proven": partial(master_config.parse, proves=True),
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
        ("b: \x07", "a byte that is no UTF-8, or a character that it does not allow"),
    ],
)
def test_the_line_of_a_slip(read: Callable[[str], object], slip: str, found: str) -> None:
    refusals = (master_config.MasterConfigError, manifest.ManifestError, Malformed)
    with pytest.raises(refusals, match=f"expected YAML, found {found}") as refused:
        read(f"a: 1\n{slip}\n\nc: 3\nd: 4\n")
    error = refused.value
    assert error.line == 2 if isinstance(error, Malformed) else ", line 2: " in str(error)
