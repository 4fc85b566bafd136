"""Decide whether restored data may have authentication turned off. Hosts, StatefulSets and the salvage all ask here.

Invariant: a cluster that required a login, or may have, is opened to every client only with `--accept-no-auth`.
"""

from requorum.common.consent import Consent, LossKind
from requorum.common.problems import Evidence, Problem
from requorum.common.wording import rerun_with

AUTH_OFF = "The restored data has authentication turned OFF, so every client that can connect has full access."


def check_auth_kept(consent: Consent, *, is_enabled: bool, was_enabled: bool, has_credentials: bool) -> list[Problem]:
    """Return a problem if the result would open the cluster without the operator's consent.

    Args:
        is_enabled: The result has authentication enabled.
        was_enabled: The data that it replaces has that, as far as it can be read.
        has_credentials: Requorum has a login for the cluster. That may be the only evidence that is left.
    """
    needed = consent.ask_for([LossKind.AUTHENTICATION])
    if is_enabled or not needed:
        return []
    if was_enabled:
        evidence = "The present data has authentication enabled."
    elif has_credentials:
        evidence = "Credentials for etcd are configured, so the cluster may have had authentication enabled."
    else:
        return []
    remedy = f"To accept that, {rerun_with(needed)}. Enable authentication again before untrusted clients can connect."
    return [Problem("restore-disables-auth", "", f"{evidence} {AUTH_OFF}", remedy, needed, Evidence.OPERATOR_REQUEST)]


def describe_accepted(consent: Consent, *, is_enabled: bool) -> tuple[str, ...]:
    """Return what the plan, the result and the report say if the operator has accepted an open cluster."""
    if is_enabled or not consent.allows(LossKind.AUTHENTICATION):
        return ()
    return (AUTH_OFF,)
