"""Do the members agree on their v2 data? This check changes nothing, and runs only if the v2 API is enabled."""

from requorum.api import ANSWERS, Cluster, Role, postcondition, step, wait_for
from requorum.internal import V2Store, describe_left_out, skip_comparison


@step(40, "The members have the same v2 keys", on=Role.V2_SURVIVOR, when=ANSWERS)
def test_same_v2_keys(v2: V2Store, cluster: Cluster) -> None:
    """The hash of the v3 store does not cover the keys of clients that still use the v2 API."""
    with postcondition(
        "all healthy members have the same v2 keys and values",
        otherwise="Do not restart anything yet. Compare this listing on each member:\nETCDCTL_API=2 etcdctl ls -r -p /",
    ):
        wait_for(v2.differing, [], timeout=15)
    with postcondition(
        "the v2 API and the v3 API report the same member list",
        otherwise="Find out which of the two lists etcd is using.",
    ):
        assert v2.lists_that_differ() == []
    if v2.comparison_note:
        skip_comparison(v2.comparison_note)
    if left_out := describe_left_out(cluster, lambda facts: facts.api.is_healthy and facts.v2.served):
        skip_comparison(f"For the v2 API, {left_out}")
