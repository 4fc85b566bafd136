"""Read a diagnosis as an operator would."""

import re
from dataclasses import replace

from requorum.hosts.diagnosis.unreachable import Survey
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.facts.host import HostFacts


def codes(found: HostDiagnosis) -> list[tuple[str, str]]:
    """Return the code and the host of each problem, in order."""
    return [(problem.code, problem.host) for problem in found.problems]


def proof(found: HostDiagnosis) -> str:
    """Return the proof as one text."""
    return "\n".join(found.proof)


def advice(found: HostDiagnosis) -> str:
    """Return the advice as one text."""
    return "\n".join(found.advice)


def text(found: HostDiagnosis) -> str:
    """Return the proof, the advice and the loss as one text."""
    return "\n".join((*found.proof, *found.advice, found.loss))


def commands(found: HostDiagnosis) -> list[tuple[str, str]]:
    """Return each command in the advice, in order, with the host that was last addressed before it."""
    result = []
    for entry in found.advice:
        host = ""
        for line in entry.splitlines():
            if addressed := re.match(r"(etcd-\d+\S*): ", line):
                host = addressed[1]
            elif line.startswith("  "):
                result.append((host, line.strip()))
    return result


def with_starts(read: Survey) -> Survey:
    """Return the survey as a run judges it that has the steps to start members."""
    return {host: replace(f, may_start=True) if isinstance(f, HostFacts) else f for host, f in read.items()}
