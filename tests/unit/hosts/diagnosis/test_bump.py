"""Whether a survivor has what a revision bump in its database needs."""

from __future__ import annotations

from dataclasses import replace

import pytest

from requorum.hosts.diagnosis.bump import can_bump_in_database
from tests.unit.builders import data, facts, machine


@pytest.mark.parametrize(("is_enabled", "may_switch"), [(False, False), (True, False), (False, True)])
@pytest.mark.parametrize("has_openssl", [True, False])
def test_openssl_is_needed_if_the_sandbox_may_ask_for_a_login(is_enabled, may_switch, has_openssl):
    stored = replace(data(0), db=replace(data(0).db, auth_enabled=is_enabled), may_switch_auth=may_switch)
    survivor = facts(0, data=stored, machine=machine(0, missing=() if has_openssl else ("openssl",)))
    assert can_bump_in_database(survivor) == (has_openssl or not (is_enabled or may_switch))
