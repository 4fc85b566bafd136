"""Apply changes to the pods of a fake API server."""

from requorum.statefulset.access.session import MemberShell

POLICY = "persistentVolumeClaimRetentionPolicy"


def apply(session, *changes):
    for change in changes:
        change.do(MemberShell(session, change.host))
