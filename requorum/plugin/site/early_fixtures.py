"""Set up the fixtures of a site step for a further host, while pytest still has those of the first host.

pytest keeps one value for each fixture, and would tear down the first host's to make the next. So the further item gets
its own copy of every fixture that belongs to one test or one host. pytest tears those down in that item's turn.
"""

from collections.abc import Sequence
from copy import copy
from typing import Any

import pytest

from requorum.plugin.site.errors import SITE_ERRORS
from requorum.plugin.site.fixtures import HOST_PARAMETER

_FINALIZERS = pytest.StashKey[list[Any]]()


def set_up_early(item: pytest.Function) -> bool:
    """Fill in an item's fixtures, and return whether that has succeeded. If not, pytest tries again in the item's turn."""
    definitions = item._fixtureinfo.name2fixturedefs
    own = _find_own_fixtures(item)
    vars(item._request)["_arg2fixturedefs"] = {
        name: _unused_copies(chain) if name in own else chain for name, chain in definitions.items()
    }
    stack = item.session._setupstate.stack
    stack[item] = (item.stash.setdefault(_FINALIZERS, []), None)
    try:
        item._request._fillfixtures()
    except (*SITE_ERRORS, pytest.skip.Exception):
        item._initrequest()
        return False
    finally:
        del stack[item]
    return True


def hand_over_finalizers(item: pytest.Item) -> None:
    """Let pytest finish the fixtures that were set up early. Call this at the start of the item's teardown."""
    if item in item.session._setupstate.stack:
        for finalizer in item.stash.get(_FINALIZERS, []):
            item.addfinalizer(finalizer)


def _find_own_fixtures(item: pytest.Function) -> set[str]:
    """Return the fixtures that have function scope, or depend on the host."""
    definitions = item._fixtureinfo.name2fixturedefs
    own = {HOST_PARAMETER, *(name for name, chain in definitions.items() if chain[-1].scope == "function")}
    while (
        dependent := {
            name for name, chain in definitions.items() if any(own.intersection(fixture.argnames) for fixture in chain)
        }
        - own
    ):
        own |= dependent
    return own


def _unused_copies(chain: Sequence[pytest.FixtureDef[Any]]) -> list[pytest.FixtureDef[Any]]:
    copies = [copy(fixture) for fixture in chain]
    for fixture in copies:
        vars(fixture).update(cached_result=None, _finalizers=[])
    return copies
