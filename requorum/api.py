"""The stable names for a site's steps and checks. docs/reference/step-api.md describes each of them."""

from requorum.common.invocation import command as command_for
from requorum.common.problems import Problem
from requorum.common.wording import Lasting
from requorum.hosts.diagnosis.health import check_starts_at_boot
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis as Diagnosis
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.plugin.waiting import wait_for_members, wait_until_healthy
from requorum.hosts.recovery import paths
from requorum.hosts.recovery.fixtures.cluster import Cluster, EtcdMember
from requorum.hosts.recovery.host import Host
from requorum.hosts.recovery.roles import Role
from requorum.internal import operations
from requorum.plugin import ABORT, ACTS, ALWAYS, ANSWERS, FROM_SURVIVOR, LOST, QUORUM, RESTORE, UNDELETE
from requorum.plugin.steps.assertions import require
from requorum.plugin.steps.step import (
    action,
    needs_lost_quorum,
    note,
    note_each,
    postcondition,
    precondition,
    record_backup,
    skip,
    step,
)
from requorum.plugin.steps.waiting import becomes_true, wait_for, wait_until
from requorum.run.change import Change
from requorum.run.executor import Executor
from requorum.run.verdict import Verdict
