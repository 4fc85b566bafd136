"""Pods that their probes keep killing."""

from requorum.statefulset.facts.log import parse_container_log
from tests.unit.statefulset.builders import crashing, survey, volume, workload

HEALTH = {"httpGet": {"path": "/health", "port": 2381}}
PROBED = workload(livenessProbe=HEALTH)


def alarm(kind):
    return f'"msg":"serving /health false due to an alarm","alarm":"memberID:160 alarm:{kind} "'


def killed(number, *messages, of=PROBED):
    records = [*messages, '"msg":"received signal; shutting down"']
    log = "".join(f'2026-12-01T10:00:00Z {{"level":"warn",{record}}}\n' for record in records)
    return crashing(number, of, code=0, reason="Completed", log=parse_container_log(log))


def all_killed(*messages, of=PROBED):
    return survey(*(killed(number, *messages, of=of) for number in range(3)), of=of)


def volumes_with(kind, **fields):
    return {number: volume(number, alarms=frozenset([kind]), **fields) for number in range(3)}
