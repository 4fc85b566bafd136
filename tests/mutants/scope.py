"""Which code is mutated, which tests judge it, and how a sample is drawn."""

import hashlib
from collections.abc import Iterable
from pathlib import Path

ROOT = Path(__file__).parents[2]
REPORTS = ROOT / "reports/mutants"

COMPLETE = (
    "requorum/common/consent.py",
    "requorum/etcd/survival/decision.py",
    "requorum/etcd/survival/histories.py",
    "requorum/etcd/survival/records.py",
)
"""Every mutant of these modules is run."""

SAMPLED = (
    "requorum/hosts/diagnosis",
    "requorum/hosts/procedures/certificates/rules.py",
    "requorum/statefulset/rules",
    "requorum/k3s/findings.py",
    "requorum/k3s/histories.py",
    "requorum/k3s/restoring.py",
    "requorum/k3s/rules.py",
    "requorum/offline/salvage/rescue",
    "requorum/etcd/alarms.py",
    "requorum/etcd/api/member_names.py",
    "requorum/etcd/tls",
    "requorum/offline/logs",
    "requorum/run/choices.py",
    "requorum/run/diagnosis.py",
    "requorum/run/loss.py",
)
"""The sample is drawn from the other modules in these places."""

JUDGES = (
    "tests/unit/common",
    "tests/unit/compat/test_released_observations.py",
    "tests/unit/etcd/api",
    "tests/unit/etcd/survival",
    "tests/unit/hosts",
    "tests/unit/k3s",
    "tests/unit/offline",
    "tests/unit/plugin/output",
    "tests/unit/run",
    "tests/unit/safeguards",
    "tests/unit/statefulset",
)
"""The quick tests in these places judge the mutants."""


def list_files(paths: Iterable[str], pattern: str = "*.py") -> list[str]:
    """Return these files, and the matching ones in these directories, relative to the checkout."""
    files = set()
    for name in paths:
        path = ROOT / name
        if path.is_file():
            files.add(path)
        else:
            files.update(path.rglob(pattern))
    return sorted(str(file.relative_to(ROOT)) for file in files)


def digest(*texts: str) -> str:
    return hashlib.sha256("\0".join(texts).encode()).hexdigest()


def read(file: str) -> str:
    return (ROOT / file).read_text(encoding="utf-8")


def draw(names: Iterable[str], size: int, seed: int) -> set[str]:
    """Return a random sample. A name's rank depends only on the seed, so an edit leaves most of the sample as it is."""
    ranked = sorted(names, key=lambda name: digest(str(seed), name))
    return set(ranked[:size])
