"""The capability table, at the versions where a row changes."""

from dataclasses import astuple

import pytest

from requorum.etcd.versions import capabilities


@pytest.mark.parametrize(
    ("capability", "lacks", "has"),
    [
        ("supported", "3.1.20", "3.2.0"),
        ("supported", "4.0.0", "3.10.0"),
        ("untested", "3.7.9", "3.8.0-rc.1"),
        ("has_hashkv", "3.2.32", "3.3.0"),
        ("has_v2", "3.6.0", "3.5.30"),
        ("v2_by_default", "3.4.0", "3.3.25"),
        ("has_learners", "3.3.27", "3.4.0"),
        ("forces_with_learner", "3.4.13", "3.4.14"),
        ("forgets_promotion", "3.5.0", "3.5.1"),
        ("forgets_promotion", "3.5.20", "3.5.19"),
        ("saves_index_early", "3.5.3", "3.5.2"),
        ("saves_index_early", "3.4.37", "3.5.0"),
        ("defragments_unsafely", "3.4.37", "3.5.0"),
        ("defragments_unsafely", "3.5.6", "3.5.5"),
        ("needs_etcdutl", "3.5.30", "3.6.0"),
        ("bumps_revision", "3.4.26", "3.4.27"),
        ("bumps_revision", "3.5.9", "3.5.10"),
    ],
)
def test_a_capability_begins_or_ends_between_two_versions(capability, lacks, has):
    assert not getattr(capabilities(lacks), capability)
    assert getattr(capabilities(has), capability)


@pytest.mark.parametrize("version", ["", "unknown"])
def test_an_unknown_version_can_do_nothing(version):
    assert not any(astuple(capabilities(version)))
